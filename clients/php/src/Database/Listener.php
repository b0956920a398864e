<?php

declare(strict_types=1);

namespace Tidings\Laravel\Database;

use Closure;
use Illuminate\Contracts\Events\Dispatcher;
use Illuminate\Database\Connection;
use Illuminate\Database\DatabaseManager;
use Illuminate\Database\Events\QueryExecuted;
use Illuminate\Database\Events\StatementPrepared;
use Illuminate\Database\Events\TransactionBeginning;
use Illuminate\Database\Events\TransactionCommitted;
use Illuminate\Database\Events\TransactionRolledBack;
use PDO;
use Throwable;
use Tidings\Laravel\Caches;
use Tidings\Laravel\Recording\Store;
use Tidings\Laravel\Recording\Visit;
use Tidings\Laravel\Settings;
use Tidings\Laravel\Writes;
use WeakMap;

/** Notes the statements of all connections. It lives as long as the application does. */
final class Listener
{
    /** @var WeakMap<PDO, Session> */
    private WeakMap $sessions;
    /** @var WeakMap<Connection, true> Those whose read `beforeSqlite` has just noted. */
    private WeakMap $announced;
    /** @var array{string, Lexer}|null The arguments that `$lastSql` was converted from. */
    private ?array $lastQuery = null;
    private Sql $lastSql;

    public function __construct(private readonly Store $store)
    {
        $this->sessions = new WeakMap();
        $this->announced = new WeakMap();
    }

    public function subscribe(Dispatcher $events): void
    {
        $events->listen(StatementPrepared::class, $this->guarded($this->onPrepared(...)));
        $events->listen(QueryExecuted::class, $this->guarded($this->onExecuted(...)));
        $events->listen(TransactionCommitted::class, $this->guarded($this->onCommitted(...)));
        $events->listen(
            [TransactionBeginning::class, TransactionRolledBack::class],
            $this->guarded($this->onTransaction(...)),
        );
        if (Settings::isEnabled()) {
            app()->afterResolving('db', $this->observeSqlite(...));
        }
    }

    /** Laravel 8 has no event for a new connection. */
    private function observeSqlite(DatabaseManager $manager): void
    {
        $listener = $this->guarded($this->beforeSqlite(...));
        $manager->extend('sqlite', static fn (array $config, ?string $name): Connection
            => app('db.factory')->make($config, $name)->beforeExecuting($listener));
    }

    private function guarded(Closure $listener): Closure
    {
        return function (mixed ...$arguments) use ($listener): void {
            try {
                $listener(...$arguments);
            } catch (Throwable $error) {
                // Its message could quote a parameter.
                Visit::current()?->gaps->noteMissing('of ' . $error::class);
            }
        };
    }

    /** SQLite refuses a missing table or column in `prepare`, and so before any event. */
    private function beforeSqlite(string $query, array $bindings, Connection $connection): void
    {
        unset($this->announced[$connection]);
        if (Visit::current()?->start() !== true || $connection->pretending()) {
            return;
        }
        $parts = Lexer::Sqlite->split($query);
        if (count($parts) === 1 && $this->convert($connection, $parts[0])->isRead()) {
            // This connects, so that the connection can be described.
            $connection->getReadPdo();
            $this->noteAttempts($connection, $query);
            $this->announced[$connection] = true;
        }
    }

    /** Precedes each statement that returns rows. */
    private function onPrepared(StatementPrepared $event): void
    {
        if (!isset($this->announced[$event->connection])) {
            $this->noteAttempts($event->connection, $event->statement->queryString);
        }
    }

    private function noteAttempts(Connection $connection, string $query): void
    {
        $visit = Visit::current();
        if (!$visit?->start() || Caches::isRateLimiting($query)) {
            return;
        }
        foreach (self::lexer($connection)->split($query) as $part) {
            $sql = $this->convert($connection, $part);
            if ($sql->isControl() || (!$sql->isRead() && !self::isSupported($connection))) {
                continue;
            }
            $pdos = self::candidates($connection, $sql->isRead() ? null : 'write');
            $visit->statements->noteAttempt($sql, $this->describe($connection, $pdos));
        }
    }

    private function onExecuted(QueryExecuted $event): void
    {
        $connection = $event->connection;
        if ($connection->pretending()) {
            return;
        }
        $visit = Visit::current();
        foreach (self::lexer($connection)->split($event->sql) as $query) {
            $sql = $this->convert($connection, $query);
            if ($sql->endsTransaction() || Session::isChangedBy($sql)) {
                foreach (self::candidates($connection, $event->readWriteType ?? null) as $pdo) {
                    $this->session($connection, $pdo)->note($sql, $event->bindings);
                }
            }
            if ($sql->endsTransaction()) {
                self::endTransaction($connection, in_array($sql->verb, ['commit', 'end'], true));
            }
            if ($visit?->start() && !$sql->isControl()) {
                $sql->isRead()
                    ? $this->recordRead($visit, $event, $sql)
                    : $this->recordWrite($visit, $event, $sql);
                $visit->statements->confirmAttempt($sql);
            }
        }
    }

    private function onTransaction(TransactionBeginning|TransactionRolledBack $event): void
    {
        Visit::current()?->start();
        // A commit that fails has no event, so the next transaction ends it.
        if ($event instanceof TransactionRolledBack || $event->connection->transactionLevel() < 2) {
            self::endTransaction($event->connection, isCommitted: false);
        }
        foreach (self::candidates($event->connection, 'write') as $pdo) {
            $this->session($event->connection, $pdo)->noteTransaction();
        }
    }

    private function onCommitted(TransactionCommitted $event): void
    {
        if ($event->connection->transactionLevel() === 0) {
            self::endTransaction($event->connection, isCommitted: true);
        }
    }

    private static function endTransaction(Connection $connection, bool $isCommitted): void
    {
        $counts = Visit::current()?->statements->rows;
        $counts?->endTransaction(spl_object_id($connection), $isCommitted);
    }

    private function recordRead(Visit $visit, QueryExecuted $event, Sql $sql): void
    {
        if (Caches::isRateLimiting($event->sql)) {
            return;
        }
        $connection = $event->connection;
        $params = $sql->params($connection->prepareBindings($event->bindings));
        $pdos = self::candidates($connection, $event->readWriteType ?? null);
        foreach ($this->describe($connection, $pdos) as $description) {
            $visit->statements->add($sql, $params, $description);
        }
    }

    private function recordWrite(Visit $visit, QueryExecuted $event, Sql $sql): void
    {
        $connection = $event->connection;
        if (!Writes::isRoutine($sql->text, $connection->getTablePrefix())) {
            $visit->hasWritten = true;
        }
        if (self::isSupported($connection)) {
            $rows = $sql->countsRows() ? CountingStatement::takeRows($event->sql) : null;
            $rows ??= $sql->isPlainInsert() ? 1 : null;
            [$description] = $this->describe($connection, self::candidates($connection, 'write'));
            $isOpen = $connection->transactionLevel() > 0 || $connection->getPdo()->inTransaction();
            $transaction = $isOpen ? spl_object_id($connection) : null;
            $visit->statements->addWrite($sql, $rows, $description, $transaction);
        }
    }

    /** Another kind of database quotes differently, so a write's outline could keep a value. */
    private static function isSupported(Connection $connection): bool
    {
        return in_array($connection->getDriverName(), ['pgsql', 'sqlite'], true);
    }

    private static function lexer(Connection $connection): Lexer
    {
        return $connection->getDriverName() === 'pgsql' ? Lexer::Postgres : Lexer::Sqlite;
    }

    /** Both events of a statement need its SQL, and so does each further turn of a loop. */
    private function convert(Connection $connection, string $query): Sql
    {
        $arguments = [$query, self::lexer($connection)];
        if ($arguments !== $this->lastQuery) {
            $this->lastSql = Sql::fromPdo(...$arguments);
            $this->lastQuery = $arguments;
        }
        return $this->lastSql;
    }

    /**
     * Returns the open connections that can have run a statement. With separate ones for reads and
     * writes, only the latest versions of Laravel report which it was.
     *
     * @return list<PDO>
     */
    private static function candidates(Connection $connection, ?string $type): array
    {
        $write = $connection->getRawPdo();
        $read = $connection->getRawReadPdo();
        $pdos = match (true) {
            !$read instanceof PDO, $read === $write => [$write],
            $type === 'write', $connection->transactionLevel() > 0 => [$write],
            $type === 'read' => [$read],
            default => [$read, $write],
        };
        return array_values(array_filter($pdos, static fn (mixed $pdo): bool
            => $pdo instanceof PDO));
    }

    /**
     * @param list<PDO> $pdos
     * @return non-empty-list<array>
     */
    private function describe(Connection $connection, array $pdos): array
    {
        $describe = fn (PDO $pdo): array => $this->session($connection, $pdo)->describe($pdo);
        // A driver without PDO, such as MongoDB's, has another database.
        return array_map($describe, $pdos) ?: [['id' => (string) $connection->getDriverName()]];
    }

    private function session(Connection $connection, PDO $pdo): Session
    {
        return $this->sessions[$pdo] ??= new Session($this->store, $connection, $pdo);
    }
}
