<?php

declare(strict_types=1);

namespace Tidings\Laravel\Database;

use Closure;
use Illuminate\Contracts\Events\Dispatcher;
use Illuminate\Database\Connection;
use Illuminate\Database\DatabaseManager;
use Illuminate\Database\Events\ConnectionEstablished;
use Illuminate\Database\Events\QueryExecuted;
use Illuminate\Database\Events\StatementPrepared;
use Illuminate\Database\Events\TransactionBeginning;
use Illuminate\Database\Events\TransactionCommitted;
use Illuminate\Database\Events\TransactionRolledBack;
use Tidings\Database\Dialect;
use Tidings\Database\Lexer;
use Tidings\Database\Session;
use Tidings\Database\Sql;
use Tidings\Laravel\Caches;
use Tidings\Laravel\Recording\Visit;
use Tidings\Laravel\Settings;
use Tidings\Laravel\Writes;
use Tidings\ReadOnly\Barrier;
use Tidings\Recording\Outcome;
use WeakMap;

/** Notes the statements of all connections. It lives as long as the application does. */
final class Listener
{
    /** @var WeakMap<Connection, true> Those whose statement `beforeExecuting` has just noted. */
    private WeakMap $announced;
    /** @var WeakMap<Connection, true> Those that have our callbacks. */
    private WeakMap $observed;
    /** @var array{string, Lexer, string}|null The arguments that `$lastSql` was converted from. */
    private ?array $lastQuery = null;
    private Sql $lastSql;

    public function __construct(private readonly Sessions $sessions)
    {
        $this->announced = new WeakMap();
        $this->observed = new WeakMap();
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
            $events->listen(ConnectionEstablished::class, function (object $event): void {
                $this->observe($event->connection);
            });
            app()->resolved('db')
                ? $this->observeConnections(app('db'))
                : app()->afterResolving('db', $this->observeConnections(...));
        }
    }

    public static function hasSilentConnection(): bool
    {
        $isSilent = static fn (Connection $connection): bool
            => !$connection->getEventDispatcher()?->hasListeners(QueryExecuted::class);
        return app()->resolved('db') && array_filter(app('db')->getConnections(), $isSilent);
    }

    /** Laravel 8 has no event for a new connection. */
    private function observeConnections(DatabaseManager $manager): void
    {
        array_map($this->observe(...), $manager->getConnections());
        if (class_exists(ConnectionEstablished::class)) {
            return;
        }
        $observe = $this->observe(...);
        foreach (['mysql', 'pgsql', 'sqlite', 'sqlsrv'] as $driver) {
            $manager->extend($driver, static fn (array $config, ?string $name): Connection
                => $observe(app('db.factory')->make($config, $name)));
        }
    }

    private function observe(Connection $connection): Connection
    {
        if (!isset($this->observed[$connection])) {
            $this->observed[$connection] = true;
            $dialect = Dialect::ofDriver($connection->getDriverName());
            if ($dialect === Dialect::Mysql || $dialect === Dialect::Sqlite) {
                $connection->beforeExecuting($this->guarded($this->beforeExecuting(...)));
            }
            $connection->beforeExecuting($this->check(...));
        }
        return $connection;
    }

    /** Laravel does not wrap an exception of this callback, and does not retry after it. */
    private function check(string $query, array $bindings, Connection $connection): void
    {
        if ($connection->pretending()) {
            return;
        }
        $split = fn (): array => array_map(
            fn (string $part): Sql => $this->convert($connection, $part),
            $this->sessions->lexer($connection)->split($query),
        );
        Barrier::checkScript($split, function (Visit $visit) use ($connection, $split): void {
            $this->sessions->prepare($visit, $connection, isRead: false);
            $description = $this->sessions->describeAfterStatement($connection);
            $visit->statements->addStopped($split(), $description);
        });
    }

    private function guarded(Closure $listener): Closure
    {
        return static function (mixed ...$arguments) use ($listener): void {
            Visit::observe(static fn (): mixed => $listener(...$arguments));
        };
    }

    /** MySQL and SQLite refuse a missing table or column in `prepare`, and so before any event. */
    private function beforeExecuting(string $query, array $bindings, Connection $connection): void
    {
        unset($this->announced[$connection]);
        $visit = Visit::current();
        if ($visit?->start() !== true || $connection->pretending()) {
            return;
        }
        $parts = $this->sessions->lexer($connection)->split($query);
        $isRead = count($parts) === 1 && $this->convert($connection, $parts[0])->isRead();
        $this->sessions->prepare($visit, $connection, $isRead);
        if (count($parts) === 1) {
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
        if (!$visit?->start() || self::isRateLimiting($query)) {
            return;
        }
        foreach ($this->sessions->lexer($connection)->split($query) as $part) {
            $sql = $this->convert($connection, $part);
            if ($sql->isControl() || (!$sql->isRead() && !self::isSupported($connection))) {
                continue;
            }
            $type = $sql->isRead() ? null : 'write';
            $visit->statements->noteAttempt($sql, $this->sessions->describe($connection, $type));
        }
    }

    private function onExecuted(QueryExecuted $event): void
    {
        $connection = $event->connection;
        if ($connection->pretending()) {
            return;
        }
        $visit = Visit::current();
        $type = $event->readWriteType ?? null;
        $queries = $this->sessions->lexer($connection)->split($event->sql);
        foreach ($queries as $query) {
            $sql = $this->convert($connection, $query);
            self::noteOutcome($connection, $sql, count($queries) > 1);
            if ($sql->endsTransaction() || Session::isChangedBy($sql)) {
                foreach ($this->sessions->of($connection, $type) as $session) {
                    $session->note($sql, $event->bindings);
                }
            }
            if ($sql->endsTransaction()) {
                self::endTransaction($connection, in_array($sql->verb, ['commit', 'end'], true));
            }
            if ($visit !== null && $sql->isWrite() && !$sql->isRoutine) {
                $visit->hasWritten = true;
            }
            if ($visit?->start() && !$sql->isControl()) {
                $sql->isRead()
                    ? $this->recordRead($visit, $event, $sql)
                    : $this->recordWrite($visit, $event, $sql);
                $visit->statements->confirmAttempt($sql);
            }
        }
    }

    private static function noteOutcome(Connection $connection, Sql $sql, bool $isInScript): void
    {
        $outcome = Outcome::$current;
        if ($outcome === null || $sql->isRead()) {
            return;
        }
        if ($isInScript || !self::isSupported($connection)) {
            $outcome->noteUncertain();
        } elseif (!$sql->isRoutine) {
            $outcome->note($sql, spl_object_id($connection), self::isInTransaction($connection));
        }
    }

    private static function isInTransaction(Connection $connection): bool
    {
        return $connection->transactionLevel() > 0 || $connection->getPdo()->inTransaction();
    }

    private function onTransaction(TransactionBeginning|TransactionRolledBack $event): void
    {
        $visit = Visit::current();
        if ($visit?->start() && $event instanceof TransactionBeginning) {
            $this->sessions->prepare($visit, $event->connection, isRead: false);
        }
        // A commit that fails has no event, so the next transaction ends it.
        if ($event instanceof TransactionRolledBack || $event->connection->transactionLevel() < 2) {
            self::endTransaction($event->connection, isCommitted: false);
            $id = spl_object_id($event->connection);
            $isToSavepoint = $event instanceof TransactionRolledBack
                && $event->connection->transactionLevel() > 0;
            $isToSavepoint
                ? Outcome::$current?->doubt()
                : Outcome::$current?->endTransaction($id, isCommitted: false);
        }
        foreach ($this->sessions->of($event->connection, 'write') as $session) {
            $session->noteTransaction(isOver: $event->connection->transactionLevel() === 0);
        }
    }

    private function onCommitted(TransactionCommitted $event): void
    {
        if ($event->connection->transactionLevel() === 0) {
            self::endTransaction($event->connection, isCommitted: true);
            Outcome::$current?->endTransaction(spl_object_id($event->connection), true);
            foreach ($this->sessions->of($event->connection, 'write') as $session) {
                $session->noteTransaction(isOver: true);
            }
        }
    }

    private static function endTransaction(Connection $connection, bool $isCommitted): void
    {
        $counts = Visit::current()?->statements->rows;
        $counts?->endTransaction(spl_object_id($connection), $isCommitted);
    }

    private function recordRead(Visit $visit, QueryExecuted $event, Sql $sql): void
    {
        if (self::isRateLimiting($event->sql)) {
            return;
        }
        $connection = $event->connection;
        // Laravel binds a float as text.
        $bind = static fn (mixed $value): mixed => is_float($value) ? (string) $value : $value;
        $params = $sql->params(array_map($bind, $connection->prepareBindings($event->bindings)));
        $type = $event->readWriteType ?? null;
        foreach ($this->sessions->describe($connection, $type) as $description) {
            $visit->statements->add($sql, $params, $description);
        }
    }

    private function recordWrite(Visit $visit, QueryExecuted $event, Sql $sql): void
    {
        $connection = $event->connection;
        $description = $this->sessions->describeAfterStatement($connection);
        if ($description !== null) {
            $rows = $sql->changedRows(CountingStatement::takeRows($event->sql));
            $transaction = self::isInTransaction($connection) ? spl_object_id($connection) : null;
            $visit->statements->addWrite($sql, $rows, $description, $transaction);
        } else {
            $description = self::isSupported($connection)
                ? ['changed' => true]
                : ['id' => (string) $connection->getDriverName()];
            $visit->statements->addWriteTarget($sql, null, $description);
        }
    }

    /** Another kind of database quotes differently, so a write's outline could keep a value. */
    private static function isSupported(Connection $connection): bool
    {
        return Dialect::ofDriver($connection->getDriverName()) !== null;
    }

    private static function isRateLimiting(string $query): bool
    {
        return Caches::isRateLimiting(strtr($query, '`', '"'));
    }

    /** Both events of a statement need its SQL, and so does each further turn of a loop. */
    private function convert(Connection $connection, string $query): Sql
    {
        $lexer = $this->sessions->lexer($connection);
        $prefix = $connection->getTablePrefix();
        $arguments = [$query, $lexer, $prefix];
        if ($arguments !== $this->lastQuery) {
            $this->lastSql = Sql::fromPdo($query, $lexer);
            $this->lastSql->isRoutine = Writes::isRoutine($query, $prefix);
            $this->lastQuery = $arguments;
        }
        return $this->lastSql;
    }
}
