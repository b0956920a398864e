<?php

declare(strict_types=1);

namespace Tidings\Laravel\Database;

use PDO;
use PDOStatement;

/** Keeps the row count of the last statement, which Laravel's events lack. */
final class CountingStatement extends PDOStatement
{
    /** @var array{string, int}|null */
    private static ?array $last = null;

    protected function __construct(private readonly bool $isSqlite)
    {
    }

    /** Leaves the application's own class in place. A persistent connection cannot have one. */
    public static function attach(PDO $pdo): PDO
    {
        $isFree = !$pdo->getAttribute(PDO::ATTR_PERSISTENT)
            && $pdo->getAttribute(PDO::ATTR_STATEMENT_CLASS) === [PDOStatement::class];
        if ($isFree) {
            $isSqlite = $pdo->getAttribute(PDO::ATTR_DRIVER_NAME) === 'sqlite';
            $pdo->setAttribute(PDO::ATTR_STATEMENT_CLASS, [self::class, [$isSqlite]]);
        }
        return $pdo;
    }

    /** Returns the rows that this statement has just affected, if they are known. */
    public static function takeRows(string $query): ?int
    {
        [$lastQuery, $rows] = self::$last ?? [null, null];
        self::$last = null;
        return $lastQuery === $query ? $rows : null;
    }

    public function execute(?array $params = null): bool
    {
        $isSuccessful = parent::execute($params);
        // SQLite has no count before the last row of RETURNING is read.
        $isKnown = !$this->isSqlite || $this->columnCount() === 0;
        self::$last = $isKnown ? [$this->queryString, $this->rowCount()] : null;
        return $isSuccessful;
    }
}
