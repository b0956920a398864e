<?php

declare(strict_types=1);

namespace Tidings\Database;

use Stringable;
use Tidings\Rules;

/**
 * A statement with the server's placeholders. The server does the analysis.
 *
 *     select * from notes where tags ?? 'a?' and id = ?     as PDO got it
 *     select * from notes where tags ? 'a?' and id = $1     as Postgres and Tidings get it
 */
final class Sql
{
    private const ITEM = "(?:[\\x00?]|-?\\d++|'[^']*+')";
    private const ITEMS = '\(\s*+' . self::ITEM . '(?:\s*+,\s*+' . self::ITEM . ')*+\s*+\)';

    /** The text from its first keyword, without strings, quoted names and comments. */
    public readonly string $code;
    /** The first keyword, in lower case. */
    public readonly string $verb;

    /** True for a write of the framework's own session or cache store. */
    public bool $isRoutine = false;

    private ?self $outline = null;

    /** @param list<int|string> $keys The binding of each placeholder. */
    public function __construct(
        public readonly string $text,
        public readonly Lexer $lexer,
        private readonly array $keys = [],
    ) {
        // Some query builders quote the name of a function.
        $code = $lexer->code(str_replace('"set_config"', 'set_config', $text));
        // In MariaDB, `set statement … for` precedes another statement.
        $leading = '~^(?:set statement .*?\bfor\b)?[ (]*+~i';
        $this->code = preg_replace(['~\s+~', $leading], [' ', ''], trim($code));
        preg_match('~^\w*~', $this->code, $match);
        $this->verb = strtolower($match[0]);
    }

    /** Replaces PDO's placeholders, `?` and `:name`. */
    public static function fromPdo(string $query, Lexer $lexer): self
    {
        $isPostgres = $lexer->dialect === Dialect::Postgres;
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
        $text = preg_replace_callback($lexer->outside('\?\??|(?<![:\w]):\w+'), $replace, $query);
        return new self($text, $lexer, $keys);
    }

    /** Takes a statement that has Postgres's own placeholders. */
    public static function numbered(string $query, int $paramCount): self
    {
        $keys = array_keys(array_fill(0, $paramCount, null));
        return new self($query, Lexer::of(Dialect::Postgres), $keys);
    }

    public function isMysql(): bool
    {
        return $this->lexer->dialect === Dialect::Mysql;
    }

    /** Applies one of the `Rules` to its code. */
    public function matches(string $rule): bool
    {
        return Rules::matches($rule, $this->code);
    }

    public function isControl(): bool
    {
        return $this->code === '' || ($this->matches('control') && !$this->isReadingSet());
    }

    public function isWrite(): bool
    {
        return !$this->isRead() && !$this->isControl();
    }

    public function endsTransaction(): bool
    {
        return $this->matches('transaction_end');
    }

    /** Returns at most the rows that a successful write has changed, given the driver's count. */
    public function changedRows(?int $count): ?int
    {
        if (!in_array($this->verb, ['delete', 'insert', 'merge', 'replace', 'update'], true)) {
            return null;
        }
        if ($count === null || $count < 0) {
            // Such an insert affects at least one row, or else fails.
            $plainInsert = '~^\s*insert\s+into\b(?!.*\b(?:conflict|duplicate|select)\b)~is';
            return preg_match($plainInsert, $this->code) ? 1 : null;
        }
        // MySQL counts a row twice that an upsert has replaced.
        $isUpsert = $this->isMysql()
            && ($this->verb === 'replace' || preg_match('~\bduplicate\s+key\b~i', $this->code));
        return $isUpsert ? intdiv($count + 1, 2) : $count;
    }

    /** A statement that is not recognised counts as a write, which is sent without its values. */
    public function isRead(): bool
    {
        $write = '~[()]\s*+(?:delete|insert|merge|replace\s+into|update)\b~i';
        return $this->matches('read')
            || ($this->verb === 'with' && preg_match($write, $this->code) === 0)
            || $this->isReadingSet();
    }

    /** Has NULL for every value, and no comments. */
    public function writeOutline(): self
    {
        $outline = new self($this->lexer->outline($this->text), $this->lexer);
        $outline->isRoutine = $this->isRoutine;
        return $outline;
    }

    /** Has only a write's verb and table, as `delete from notes` does, if they are certain. */
    public function writeTarget(): ?self
    {
        $text = (string) preg_replace(Rules::pattern('comment'), ' ', $this->text);
        $isCertain = preg_match(Rules::pattern('write_target'), $text, $target)
            && !Rules::matches('further_write', $this->text);
        return $isCertain ? new self(trim($target[0]), $this->lexer) : null;
    }

    /**
     * Returns the values as the database got them, or null if one of them is not certain.
     *
     * @param array<int|string, mixed> $bindings By position from 0, or by name.
     * @return list<mixed>|null
     */
    public function params(array $bindings): ?array
    {
        $values = [];
        foreach ($bindings as $key => $value) {
            $value = $value instanceof Stringable ? (string) $value : $value;
            // Postgres gets a string only up to its first NUL.
            $isCut = is_string($value) && !$this->isMysql() && str_contains($value, "\0");
            if ($isCut || (!is_scalar($value) && $value !== null)) {
                return null;
            }
            if (is_string($value) && $this->isMysql() && !preg_match('//u', $value)) {
                $value = ['$bytes' => base64_encode($value)];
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
     * For a read beyond the limits. Keeps the tables and columns, and drops comments, compared
     * literals and lists.
     *
     *     select * from notes where team_id in (1, 2, 3) and title = 'a' limit 20
     *     select * from notes where team_id in ($1) and title = $2 limit $3
     */
    public function outline(): self
    {
        return $this->outline ??= new self($this->withoutValues(), $this->lexer);
    }

    private function isReadingSet(): bool
    {
        return $this->isMysql() && $this->matches('mysql_reading_set');
    }

    private function withoutValues(): string
    {
        $lexer = $this->lexer;
        // A placeholder cannot replace the string in `interval '1 day'`, or the 8 in `numeric(8)`.
        $value = "~(?:$lexer->quotedName)(*SKIP)(*F)|(?<comment>$lexer->comment)"
            . '|(?<lead>(?:[=<>]|\b(?:like|limit|offset))\s*+)?(?:' . $lexer->string
            . '|(?<placeholder>(?<!\w)\$\d+)|(?<!\w)-?\d[\d.]*+(?!\w))~isx';
        // No driver accepts NUL in SQL, so it can mark the place of a value.
        $flags = PREG_UNMATCHED_AS_NULL;
        $mark = static fn (array $token): string => match (true) {
            isset($token['comment']) => ' ',
            isset($token['lead']), isset($token['placeholder']) => "{$token['lead']}\0",
            default => $token[0],
        };
        $text = preg_replace_callback($value, $mark, $this->text, flags: $flags);
        $text = preg_replace($lexer->outside('\bin\s*+' . self::ITEMS), "in (\0)", $text);
        $rows = '\bvalues\s*+' . self::ITEMS . '\K(?:\s*+,\s*+' . self::ITEMS . ')++';
        $text = preg_replace($lexer->outside($rows), '', $text);
        $number = 0;
        return preg_replace_callback('~\x00~', function () use (&$number): string {
            return $this->lexer->dialect === Dialect::Postgres ? '$' . ++$number : '?';
        }, $text);
    }
}
