<?php

declare(strict_types=1);

namespace Tidings\Laravel\Database;

use PDO;
use PDOException;
use PDOStatement;
use Tidings\Database\Dialect;
use Tidings\Database\Lexer;
use Tidings\Database\Sql;
use Tidings\Laravel\Writes;
use Tidings\Recording\Outcome;
use Tidings\Recording\Recording;

/** Keeps the row count of the last statement, which Laravel's events lack. */
final class CountingStatement extends PDOStatement
{
    /** @var array{string, int}|null */
    private static ?array $last = null;

    protected function __construct(
        private readonly ?Dialect $dialect,
        private readonly string $tablePrefix,
    ) {
    }

    /** Leaves the application's own class in place. A persistent connection cannot have one. */
    public static function attach(PDO $pdo, string $tablePrefix): PDO
    {
        $isFree = !$pdo->getAttribute(PDO::ATTR_PERSISTENT)
            && $pdo->getAttribute(PDO::ATTR_STATEMENT_CLASS) === [PDOStatement::class];
        if ($isFree) {
            $dialect = Dialect::ofDriver($pdo->getAttribute(PDO::ATTR_DRIVER_NAME));
            $pdo->setAttribute(PDO::ATTR_STATEMENT_CLASS, [self::class, [$dialect, $tablePrefix]]);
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
        try {
            $isSuccessful = parent::execute($params);
        } catch (PDOException $error) {
            Recording::observe($this->noteFailure(...));
            throw $error;
        }
        // SQLite has no count before the last row of RETURNING is read.
        $isKnown = $this->dialect !== Dialect::Sqlite || $this->columnCount() === 0;
        self::$last = $isKnown ? [$this->queryString, $this->rowCount()] : null;
        return $isSuccessful;
    }

    /** On Postgres, `Listener` notes only the attempts that would return rows. */
    private function noteFailure(): void
    {
        $sql = Sql::fromPdo($this->queryString, Lexer::of(Dialect::Postgres));
        $sql->isRoutine = Writes::isRoutine($sql->text, $this->tablePrefix);
        $isPostgres = $this->dialect === Dialect::Postgres;
        if ($isPostgres) {
            // It takes the COMMIT of a failed transaction for a ROLLBACK.
            Outcome::$current?->doubt();
        }
        $statements = $isPostgres ? Recording::active()?->statements : null;
        if ($statements?->isAttempted($sql) === false && !$sql->isRead() && !$sql->isControl()) {
            $statements->addWrite($sql, 0, ['changed' => true], null);
        }
    }
}
