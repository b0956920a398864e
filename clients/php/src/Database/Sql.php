<?php

declare(strict_types=1);

namespace Tidings\Laravel\Database;

use Stringable;

/**
 * A statement with the server's placeholders. The server does the analysis.
 *
 *     select * from notes where tags ?? 'a?' and id = ?     as PDO got it
 *     select * from notes where tags ? 'a?' and id = $1     as Postgres and Tidings get it
 */
final class Sql
{
    private const COMMENT = '--[^\n]*+|/\*.*?\*/';
    private const STRING = <<<'REGEX'
        \be'(?:[^'\\]++|\\.|'')*+'|(?:'[^']*+')++|(?<!\w)\$(?<tag>(?:[a-z_]\w*)?)\$.*?\$\k<tag>\$
        REGEX;
    /** The start of a pattern that does not match within comments, names and strings. */
    private const OUTSIDE = '~(?:' . self::COMMENT . '|"[^"]*+"|' . self::STRING . ')(*SKIP)(*F)|';
    // A placeholder cannot replace the string in `interval '1 day'`, or a number in `numeric(8)`.
    private const VALUE = '~"[^"]*+"(*SKIP)(*F)|(?<comment>' . self::COMMENT . ')'
        . '|(?<lead>(?:[=<>]|\b(?:like|limit|offset))\s*+)?(?:' . self::STRING
        . '|(?<placeholder>(?<!\w)\$\d+)|(?<!\w)-?\d[\d.]*+(?!\w))~is';
    private const ITEM = "(?:[\\x00?]|-?\\d++|'[^']*+')";
    private const ITEMS = '\(\s*+' . self::ITEM . '(?:\s*+,\s*+' . self::ITEM . ')*+\s*+\)';

    /** These return nothing from a table. */
    private const CONTROL_WORDS = [
        '', 'abort', 'analyze', 'attach', 'begin', 'close', 'commit', 'deallocate', 'detach',
        'discard', 'end', 'fetch', 'listen', 'load', 'lock', 'move', 'notify', 'pragma', 'release',
        'reset', 'rollback', 'savepoint', 'set', 'show', 'start', 'unlisten', 'vacuum',
    ];

    private ?self $outline = null;

    /** @param list<int|string> $keys The binding of each placeholder. */
    private function __construct(
        public readonly string $text,
        private readonly bool $isPostgres,
        private readonly array $keys = [],
    ) {
    }

    /** Replaces PDO's placeholders, `?` and `:name`. */
    public static function fromPdo(string $query, bool $isPostgres): self
    {
        $keys = [];
        $position = 0;
        $replace = static function (array $token) use ($isPostgres, &$keys, &$position): string {
            if ($token[0] === '??') {
                return '?';
            }
            $key = $token[0] === '?' ? $position++ : $token[0];
            // Postgres infers one type for all uses of a name.
            $index = $isPostgres && is_string($key) ? array_search($key, $keys, true) : false;
            $number = $index === false ? array_push($keys, $key) : $index + 1;
            return $isPostgres ? "\$$number" : '?';
        };
        $text = preg_replace_callback(self::OUTSIDE . '\?\??|(?<![:\w]):\w+~is', $replace, $query);
        return new self($text, $isPostgres, $keys);
    }

    /** @return list<string> The statements of a script. */
    public static function split(string $query): array
    {
        $parts = str_contains($query, ';') ? preg_split(self::OUTSIDE . ';~is', $query) : [$query];
        return array_values(array_filter($parts, static fn (string $part): bool
            => self::firstWord($part) !== ''));
    }

    /** Returns the first keyword, in lower case. */
    public static function firstWord(string $query): string
    {
        preg_match('~^(?:[\s(]|' . self::COMMENT . ')*+(\w*)~s', $query, $match);
        return strtolower($match[1]);
    }

    public static function isControl(string $query): bool
    {
        return in_array(self::firstWord($query), self::CONTROL_WORDS, true);
    }

    /** A statement that is not recognised counts as a write, which is sent without its values. */
    public function isRead(): bool
    {
        $word = self::firstWord($this->text);
        $write = self::OUTSIDE . '\b(?:delete|insert|merge|replace\s+into|update)\b~is';
        return in_array($word, ['select', 'table', 'values'], true)
            || ($word === 'with' && preg_match($write, $this->text) === 0);
    }

    /**
     * Returns the values as the database got them, or null if one of them is not certain.
     *
     * Laravel binds an integer as such, and everything else as text, including a float.
     *
     * @param array<int|string, mixed> $bindings From `Connection::prepareBindings`.
     * @return list<int|string|null>|null
     */
    public function params(array $bindings): ?array
    {
        $values = [];
        foreach ($bindings as $key => $value) {
            $value = is_float($value) || $value instanceof Stringable ? (string) $value : $value;
            // Postgres gets a string only up to its first NUL.
            $isText = is_string($value) && !str_contains($value, "\0");
            if (!$isText && !is_int($value) && $value !== null) {
                return null;
            }
            $values[is_int($key) ? $key : ':' . ltrim($key, ':')] = $value;
        }
        $used = array_flip($this->keys);
        if (array_diff_key($values, $used) !== [] || array_diff_key($used, $values) !== []) {
            return null;
        }
        return array_map(static fn (int|string $key): mixed => $values[$key], $this->keys);
    }

    /**
     * Keeps the tables and columns, and drops comments, compared literals and lists.
     *
     *     select * from notes where team_id in (1, 2, 3) and title = 'a' limit 20
     *     select * from notes where team_id in ($1) and title = $2 limit $3
     */
    public function outline(): self
    {
        return $this->outline ??= new self($this->withoutValues(), $this->isPostgres);
    }

    private function withoutValues(): string
    {
        // No driver accepts NUL in SQL, so it can mark the place of a value.
        $flags = PREG_UNMATCHED_AS_NULL;
        $mark = static fn (array $token): string => match (true) {
            isset($token['comment']) => ' ',
            isset($token['lead']), isset($token['placeholder']) => "{$token['lead']}\0",
            default => $token[0],
        };
        $text = preg_replace_callback(self::VALUE, $mark, $this->text, flags: $flags);
        $text = preg_replace(self::OUTSIDE . '\bin\s*+' . self::ITEMS . '~is', "in (\0)", $text);
        $rows = '\bvalues\s*+' . self::ITEMS . '\K(?:\s*+,\s*+' . self::ITEMS . ')++~is';
        $text = preg_replace(self::OUTSIDE . $rows, '', $text);
        $number = 0;
        return preg_replace_callback('~\x00~', function () use (&$number): string {
            return $this->isPostgres ? '$' . ++$number : '?';
        }, $text);
    }
}
