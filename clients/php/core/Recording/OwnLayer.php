<?php

declare(strict_types=1);

namespace Tidings\Recording;

use Tidings\Database\Dialect;
use Tidings\Database\Lexer;
use Tidings\Database\Session;
use Tidings\Database\Sql;
use Tidings\Rules;

/**
 * Takes the statements of a database layer that has no hook, and often no known dialect.
 *
 * The server needs `$1` on Postgres and `?` elsewhere, but most values have the same literal in
 * every database. So without a dialect, `id = ?` with 7 is sent as `id = 7`.
 */
final class OwnLayer
{
    /** An item of `connections`. Without members, it equals that of Tidings. */
    public array $connection = [];

    public function __construct(private readonly Store $store)
    {
    }

    /** @param int|null $rows The count of a single write. */
    public function add(
        Recording $recording,
        string $query,
        array $params,
        ?int $rows,
        ?Dialect $dialect,
        bool $isRoutine = false,
    ): void {
        $isNumbered = ($dialect ?? Dialect::Postgres) === Dialect::Postgres
            && preg_match('~(?<![\w$])\$1\b~', Lexer::of(Dialect::Sqlite)->code($query));
        $lexer = Lexer::of($dialect ?? ($isNumbered ? Dialect::Postgres : self::guess($query)));
        $hasKnownStrings = $isNumbered || ($dialect ?? Dialect::Mysql) !== Dialect::Mysql;
        $parts = $lexer->split($query);
        foreach ($parts as $index => $part) {
            $sql = $isNumbered ? Sql::numbered($part, count($params)) : Sql::fromPdo($part, $lexer);
            if (Session::isChangedBy($this->takeKnownSettings($sql))) {
                $this->connection['changed'] = true;
                $this->warnOfCharacterSet($sql);
            }
            if ($sql->isRead()) {
                $this->addRead($recording, $sql, $params, $dialect === null && !$isNumbered);
            } elseif (!$sql->isControl()) {
                $sql->isRoutine = $isRoutine;
                if (!$isRoutine) {
                    $recording->noteOwnWrite();
                }
                $count = count($parts) === 1 ? $sql->changedRows($rows) : null;
                if ($recording->isRefetch && $rows === null && $sql->verb === 'update') {
                    $this->store->warnOnce(
                        'a refetch ran an UPDATE without a row count, so its page can keep '
                        . 'refetching itself; pass the affected rows of a committed write as the '
                        . 'third argument of record(), or skip the write if isRefetch() is true',
                    );
                }
                if ($hasKnownStrings || !self::isAmbiguous($part)) {
                    $recording->statements->addWrite($sql, $count, $this->connection, null);
                } elseif ($index === array_key_last($parts)) {
                    $recording->statements->addWriteTarget($sql, $count, $this->connection);
                } else {
                    // What seems to follow it can be the content of a string.
                    $recording->statements->hasUnknownWrites = true;
                    return;
                }
            }
        }
    }

    /** Takes a statement for `Tidings-Wrote`. Only a count shows that a write has committed. */
    public static function noteOutcome(string $query, ?int $rows, ?Dialect $dialect): void
    {
        Outcome::$hasDriver = true;
        $outcome = Outcome::$current;
        if ($outcome === null) {
            return;
        }
        foreach (self::split($query, $dialect) as $sql) {
            if ($sql->isWrite()) {
                $isCommitted = $rows > 0 && $sql->changedRows($rows) !== null;
                $isCommitted ? $outcome->noteCommitted() : $outcome->noteUncertain();
            }
        }
    }

    /** @return list<Sql> */
    public static function split(string $query, ?Dialect $dialect): array
    {
        $lexer = Lexer::of($dialect ?? self::guess($query));
        $convert = static fn (string $part): Sql => new Sql($part, $lexer);
        return array_map($convert, $lexer->split($query));
    }

    /** Even `utf8` differs from utf8mb4, in its characters and in its default collation. */
    private function warnOfCharacterSet(Sql $sql): void
    {
        $pattern = '~^\s*(set\s+(?:names|charset|character\s+set)\s[\w\s\'"`]+);?\s*$~i';
        if ($sql->isMysql() && preg_match($pattern, $sql->text, $match)) {
            $this->store->warnOnce(
                "after `$match[1]`, results cannot be compared, so pages refetch more often than "
                . 'needed; on MySQL or MariaDB, use `SET NAMES utf8mb4`, without COLLATE',
            );
        }
    }

    /** Returns `$sql` without utf8mb4, which Tidings assumes, and an empty mode, which is sent. */
    private function takeKnownSettings(Sql $sql): Sql
    {
        if (!$sql->isMysql() || $sql->verb !== 'set') {
            return $sql;
        }
        $emptyMode = "~(?<=[\s,])`?sql_mode`?\s*=\s*''\s*(?=,|$)~i";
        $text = preg_replace($emptyMode, '', $sql->text, count: $count);
        if ($count > 0) {
            $this->connection['settings'] = ['sql_mode' => ''];
        }
        $names = "~(?<=[\s,])names\s+('?)utf8mb4\\1\s*(?=,|$)~i";
        return new Sql(preg_replace($names, '', $text), $sql->lexer);
    }

    /** A database and its mode decide where such a string ends, so a guess could expose it. */
    private static function isAmbiguous(string $query): bool
    {
        $code = static fn (string $mode): string => Lexer::of(Dialect::Mysql, $mode)->code($query);
        return Rules::matches('ambiguous_string', $query)
            || $code('') !== $code('NO_BACKSLASH_ESCAPES');
    }

    private function addRead(Recording $recording, Sql $sql, array $params, bool $isGuess): void
    {
        $values = $sql->params($params);
        if ($isGuess && $values && array_filter($values, self::isPortable(...)) === $values) {
            $sql = self::inline($sql, $values);
            $values = [];
        }
        $recording->statements->add($sql, $values, $this->connection);
    }

    /** Errs towards MySQL, whose rules take the most text for values. */
    private static function guess(string $query): Dialect
    {
        $quotedTable = '~^[^\'"`#]*?\b(?:from|into|update)\s+(?:\w+\.)?"~i';
        return preg_match($quotedTable, $query) ? Dialect::Sqlite : Dialect::Mysql;
    }

    private static function isPortable(mixed $value): bool
    {
        return is_string($value) ? strpbrk($value, "\\\0") === false : is_int($value ?? 0);
    }

    private static function inline(Sql $sql, array $values): Sql
    {
        $pieces = preg_split($sql->lexer->outside('\?'), $sql->text);
        $text = $pieces[0];
        foreach ($values as $index => $value) {
            // MySQL accepts a string for the placeholder in `limit ?`, but not in its place.
            $isCount = is_numeric($value)
                && preg_match('~\b(?:limit|offset)\s*(?:\d+\s*,\s*)?$~i', substr($text, -40));
            $literal = match (true) {
                $value === null => 'NULL',
                is_int($value), $isCount => $value,
                default => "'" . str_replace("'", "''", $value) . "'",
            };
            $text = rtrim($text, ' ') . " $literal" . $pieces[$index + 1];
        }
        return new Sql($text, $sql->lexer);
    }
}
