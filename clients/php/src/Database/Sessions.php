<?php

declare(strict_types=1);

namespace Tidings\Laravel\Database;

use Illuminate\Database\Connection;
use PDO;
use Tidings\Database\Dialect;
use Tidings\Database\Lexer;
use Tidings\Database\Session;
use Tidings\Laravel\Recording\Visit;
use Tidings\Recording\Store;
use WeakMap;

/**
 * The physical connections behind Laravel's. A `$type` is `read` or `write`, or null if it is not
 * known which one runs a statement. Only the latest versions of Laravel report that.
 */
final class Sessions
{
    /** @var WeakMap<PDO, Session> */
    private WeakMap $sessions;
    /** @var WeakMap<PDO, Visit> The request that has last used each connection to MySQL. */
    private WeakMap $users;

    public function __construct(private readonly Store $store)
    {
        $this->sessions = new WeakMap();
        $this->users = new WeakMap();
    }

    /** @return list<Session> Those that can have run a statement. */
    public function of(Connection $connection, ?string $type): array
    {
        $session = fn (PDO $pdo): Session => $this->session($connection, $pdo);
        return array_map($session, self::candidates($connection, $type));
    }

    public function lexer(Connection $connection): Lexer
    {
        $dialect = Dialect::ofDriver($connection->getDriverName()) ?? Dialect::Sqlite;
        $sessions = $dialect === Dialect::Mysql ? $this->of($connection, null) : [];
        // The last one runs the writes, whose values must not be mistaken for code.
        return $sessions === [] ? Lexer::of($dialect) : end($sessions)->lexer();
    }

    /** Precedes a statement. It connects, and describes MySQL, for which later is too late. */
    public function prepare(Visit $visit, Connection $connection, bool $isRead): void
    {
        if (!$isRead) {
            $connection->getPdo();
        } elseif (self::candidates($connection, null) === []) {
            $connection->getReadPdo();
        }
        foreach (self::candidates($connection, $isRead ? null : 'write') as $pdo) {
            $session = $this->session($connection, $pdo);
            if ($session->dialect !== Dialect::Mysql) {
                return;
            }
            $isFirstUse = ($this->users[$pdo] ?? null) !== $visit;
            $this->users[$pdo] = $visit;
            if ($isFirstUse && $pdo->inTransaction() && $connection->transactionLevel() === 0) {
                $visit->gaps->warn(
                    'a connection has kept its transaction from before the request, so the page '
                    . 'can show old rows; turn autocommit on, or roll back after each request',
                );
            }
            if ($isFirstUse || $session->lastDescription() === null) {
                $session->describe($pdo);
            }
        }
    }

    /** @return non-empty-list<array> An item of `connections` for each candidate. */
    public function describe(Connection $connection, ?string $type): array
    {
        $descriptions = [];
        foreach (self::candidates($connection, $type) as $pdo) {
            $session = $this->session($connection, $pdo);
            $isPrepared = isset($this->users[$pdo]);
            $descriptions[] = ($isPrepared ? $session->lastDescription() : null)
                ?? $session->describe($pdo);
        }
        // A driver without PDO, such as MongoDB's, has another database.
        return $descriptions ?: [['id' => (string) $connection->getDriverName()]];
    }

    /** Describes the connection for writes, unless that would reset MySQL's `lastInsertId()`. */
    public function describeAfterStatement(Connection $connection): ?array
    {
        return match (Dialect::ofDriver($connection->getDriverName())) {
            Dialect::Mysql => ($this->of($connection, 'write')[0] ?? null)?->lastDescription(),
            Dialect::Postgres, Dialect::Sqlite => $this->describe($connection, 'write')[0],
            null => null,
        };
    }

    /** @return list<PDO> Only open ones. */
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

    private function session(Connection $connection, PDO $pdo): Session
    {
        return $this->sessions[$pdo] ??= $this->newSession($connection, $pdo);
    }

    private function newSession(Connection $connection, PDO $pdo): Session
    {
        $key = json_encode([
            $connection->getConfig(),
            // `DB::reconnect()` uses these options, but does not update the connection's copy.
            config("database.connections.{$connection->getName()}"),
            $connection->getNameWithReadWriteType(),
        ], JSON_PARTIAL_OUTPUT_ON_ERROR | JSON_INVALID_UTF8_SUBSTITUTE);
        // The same options can lead to the primary in one request, and to a standby in the next.
        $isShared = $pdo === $connection->getRawPdo()
            && !str_ends_with((string) $connection->getNameWithReadWriteType(), '::read')
            && !str_contains(implode(',', (array) $connection->getConfig('host')), ',');
        return new Session($this->store, $pdo, $key, $isShared);
    }
}
