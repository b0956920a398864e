<?php

declare(strict_types=1);

namespace Tidings\Laravel\Database;

/**
 * Separates SQL from its strings, quoted names and comments. An unterminated string or comment
 * extends to the end, so that a syntax error does not expose a value.
 */
enum Lexer
{
    case Postgres;
    case Sqlite;

    private const WORD_START = '(?<![\w$\x80-\xFF])';
    private const STRING = '(?:' . self::WORD_START . "(?:u&|[bnx]))?(?:'[^']*+'?)++";
    private const POSTGRES_STRING = <<<'REGEX'
        e'(?:[^'\\]++|\\.|'\s*+')*+'?
        |(?<tag>\$(?!\d)[\w\x80-\xFF]*+\$)(?-i:(?:[^$]++|(?!\k<tag>)\$)*+\k<tag>?)
        REGEX;
    private const SCALAR = '0[box]\w++|\.?\d[\d_.]*+(?:e[+-]?\d++)?|(?:true|false)\b|\$\d++';
    // NULL must replace `interval '1 day'` as a whole, and cannot replace the 8 in `numeric(8)`.
    private const TYPE_PREFIX =
        '\b(?:date|interval|jsonb?|uuid|time(?:stamp)?(?:tz|\s+with(?:out)?\s+time\s+zone)?)\s*';
    private const SIZED_TYPE = '(?:::\s*|\bas\s+)\w+(?:\s+varying)?\s*\([\d\s,]+\)';
    // No driver accepts NUL, so it can mark a value. `like'a'` must not become `likeNULL`.
    private const CLEANUP = [
        '~(?<=\w)(?=\x00)|(?<=\x00)(?=\w)~' => ' ',
        '~\x00~' => 'NULL',
        '~\b(in\s*\()\s*-?null(?:\s*,\s*-?null)*+\s*\)~i' => '$1NULL)',
        '~\b(values\s*)(\([^()]*+\))(?:\s*,\s*\2)++~i' => '$1$2',
    ];

    /** Returns a regular expression that does not match within strings, names and comments. */
    public function outside(string $pattern): string
    {
        return "~(?:{$this->opaque()})(*SKIP)(*F)|$pattern~isx";
    }

    /** Returns the statement without its strings, quoted names and comments. */
    public function code(string $query): string
    {
        return preg_replace("~{$this->opaque()}~isx", ' ', $query);
    }

    /** @return list<string> The statements of a script. */
    public function split(string $script): array
    {
        if (!str_contains($script, ';')) {
            return [$script];
        }
        $hasCode = fn (string $part): bool => trim($this->code($part)) !== '';
        return array_values(array_filter(preg_split($this->outside(';'), $script), $hasCode));
    }

    /** Turns `delete from notes where id in (7, $1) -- by Ann` into `… where id in (NULL)`. */
    public function outline(string $query): string
    {
        $tokens = implode('|', [
            "(?<comment>{$this->comment()})",
            "(?:{$this->quotedName()}|" . self::SIZED_TYPE . ')(*SKIP)(*F)',
            '(?:' . self::TYPE_PREFIX . ")?(?:{$this->string()})",
            self::WORD_START . '(?:' . self::SCALAR . ')',
            ...$this === self::Sqlite ? ['\?\d*+'] : [],
        ]);
        $mark = static fn (array $token): string => empty($token['comment']) ? "\0" : ' ';
        $marked = preg_replace_callback("~$tokens~isx", $mark, $query);
        return trim(preg_replace(array_keys(self::CLEANUP), self::CLEANUP, $marked));
    }

    public function comment(): string
    {
        return '--[^\n]*+|' . match ($this) {
            self::Postgres => '(?<block>/\*(?:[^*/]++|(?&block)|/|\*(?!/))*+(?:\*/)?)',
            self::Sqlite => '/\*.*?(?:\*/|\z)',
        };
    }

    public function string(): string
    {
        return match ($this) {
            self::Postgres => self::WORD_START . '(?:' . self::POSTGRES_STRING . ')|',
            self::Sqlite => '',
        } . self::STRING;
    }

    public function quotedName(): string
    {
        return $this === self::Sqlite ? '"[^"]*+"|`[^`]*+`|\[[^\]]*+\]' : '"[^"]*+"';
    }

    private function opaque(): string
    {
        return "{$this->comment()}|{$this->quotedName()}|{$this->string()}";
    }
}
