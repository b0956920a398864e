<?php

declare(strict_types=1);

namespace Tidings\Database;

/**
 * Separates SQL from its strings, quoted names and comments. An unterminated string or comment
 * extends to the end, so that a syntax error does not expose a value.
 */
final class Lexer
{
    private const WORD_START = '(?<![\w$\x80-\xFF])';
    private const STRING = '(?:' . self::WORD_START . "(?:u&|[bnx]))?(?:'[^']*+'?)++";
    private const POSTGRES_STRING = <<<'REGEX'
        e'(?:[^'\\]++|\\.|'\s*+')*+'?
        |(?<tag>\$(?!\d)[\w\x80-\xFF]*+\$)(?-i:(?:[^$]++|(?!\k<tag>)\$)*+\k<tag>?)
        REGEX;
    private const SCALAR = '0[box]\w++|\.?\d[\d_.]*+(?:e[+-]?\d++)?|(?:true|false)\b|\$\d++';
    // A name can begin with a digit, as `2fa` does.
    private const MYSQL_SCALAR =
        '(?:0[bx]\w++|\.?\d[\d.]*+(?:e[+-]?\d++)?|true|false)(?![\w$\x80-\xFF])';
    // NULL must replace `interval '1 day'` as a whole, and cannot replace the 8 in `numeric(8)`.
    private const TYPE_PREFIX =
        '\b(?:date|interval|jsonb?|uuid|time(?:stamp)?(?:tz|\s+with(?:out)?\s+time\s+zone)?)\s*';
    private const MYSQL_TYPE_PREFIX = '\b(?:date|time|timestamp)\s*';
    private const SIZED_TYPE = '(?:::\s*|\bas\s+)\w+(?:\s+varying)?\s*\([\d\s,]+\)';
    // No driver accepts NUL, so it can mark a value. `like'a'` must not become `likeNULL`.
    private const CLEANUP = [
        '~(?<=\w)(?=\x00)|(?<=\x00)(?=\w)~' => ' ',
        '~\x00~' => 'NULL',
        '~\b(in\s*\()\s*-?null(?:\s*,\s*-?null)*+\s*\)~i' => '$1NULL)',
        '~\b(values\s*)(\([^()]*+\))(?:\s*,\s*\2)++~i' => '$1$2',
    ];

    // These are regular expressions, for the flags `isx`.
    public readonly string $comment;
    public readonly string $quotedName;
    public readonly string $string;
    private readonly string $opaque;

    /** @var array<string, self> */
    private static array $instances = [];

    private function __construct(public readonly Dialect $dialect, string $sqlMode)
    {
        $hasAnsiQuotes = str_contains($sqlMode, 'ANSI_QUOTES');
        $this->comment = match ($dialect) {
            Dialect::Mysql => '(?:\#|--(?![^\x00-\x20]))[^\n]*+|/\*(?!(?-i:M)?!).*?(?:\*/|\z)',
            Dialect::Postgres => '--[^\n]*+|(?<block>/\*(?:[^*/]++|(?&block)|/|\*(?!/))*+(?:\*/)?)',
            Dialect::Sqlite => '--[^\n]*+|/\*.*?(?:\*/|\z)',
        };
        $this->quotedName = match ($dialect) {
            Dialect::Mysql => $hasAnsiQuotes ? '`[^`]*+`|"[^"]*+"' : '`[^`]*+`',
            Dialect::Postgres => '"[^"]*+"',
            Dialect::Sqlite => '"[^"]*+"|`[^`]*+`|\[[^\]]*+\]',
        };
        $this->string = match ($dialect) {
            Dialect::Mysql => self::mysqlString($hasAnsiQuotes ? ["'"] : ["'", '"'], $sqlMode),
            Dialect::Postgres
                => self::WORD_START . '(?:' . self::POSTGRES_STRING . ')|' . self::STRING,
            Dialect::Sqlite => self::STRING,
        };
        $this->opaque = "$this->comment|$this->quotedName|$this->string";
    }

    /** On MySQL, `$sqlMode` decides what a backslash and a double quote mean. */
    public static function of(Dialect $dialect, string $sqlMode = ''): self
    {
        return self::$instances["$dialect->name $sqlMode"] ??= new self($dialect, $sqlMode);
    }

    /** Returns a regular expression that does not match within strings, names and comments. */
    public function outside(string $pattern): string
    {
        return "~(?:$this->opaque)(*SKIP)(*F)|$pattern~isx";
    }

    /** Returns the statement without its strings, quoted names and comments. */
    public function code(string $query): string
    {
        return preg_replace("~$this->opaque~isx", ' ', $this->unwrap($query));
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
        $isMysql = $this->dialect === Dialect::Mysql;
        $typePrefix = $isMysql ? self::MYSQL_TYPE_PREFIX : self::TYPE_PREFIX;
        $tokens = implode('|', [
            "(?<comment>$this->comment)",
            "(?:$this->quotedName|" . self::SIZED_TYPE . ')(*SKIP)(*F)',
            "(?:$typePrefix)?(?:$this->string)",
            self::WORD_START . '(?:' . ($isMysql ? self::MYSQL_SCALAR : self::SCALAR) . ')',
            ...$this->dialect === Dialect::Postgres ? [] : ['\?\d*+'],
        ]);
        $mark = static fn (array $token): string => ($token['comment'] ?? '') === '' ? "\0" : ' ';
        $marked = preg_replace_callback("~$tokens~isx", $mark, $this->unwrap($query));
        return trim(preg_replace(array_keys(self::CLEANUP), self::CLEANUP, $marked));
    }

    /** Removes the delimiters of MySQL's executable comments, whose content is code. */
    private function unwrap(string $query): string
    {
        if ($this->dialect !== Dialect::Mysql || !str_contains($query, '!')) {
            return $query;
        }
        $executable = "/\*M?!\d*+((?:$this->opaque|[^*]|\*(?!/))*+)(?:\*/)?";
        return preg_replace($this->outside($executable), ' $1 ', $query);
    }

    /** @param list<string> $quotes */
    private static function mysqlString(array $quotes, string $sqlMode): string
    {
        $form = str_contains($sqlMode, 'NO_BACKSLASH_ESCAPES')
            ? '(?:Q[^Q]*+Q?)++'
            : '(?:Q(?:[^Q\\\\]++|\\\\.?)*+Q?)++';
        $forms = array_map(static fn (string $quote): string => strtr($form, 'Q', $quote), $quotes);
        $prefix = self::WORD_START . '(?:[bnx]|_[a-z\d]++\s*+)';
        return "(?:$prefix)?(?:" . implode('|', $forms) . ')';
    }
}
