<?php

declare(strict_types=1);

namespace Tidings\Laravel\Database;

use Illuminate\Database\Connection;
use PDO;
use Tidings\Laravel\Recording\Store;

/**
 * What has been set on one physical connection, by any request or outside of one.
 *
 *     request 1   connects, SELECT                            the connection is inspected
 *     request 2   connects, SELECT                            the description is reused
 *     request 3   connects, SET search_path = acme, SELECT    inspected, and not shared
 *
 * Any other `SET` only marks the session as changed, which makes the server err towards a refetch.
 * A session holds no reference to its PDO, because that would keep the connection open.
 */
final class Session
{
    // A description names the time at which Postgres started, so a restart outdates it.
    private const DESCRIPTION_MAX_AGE_S = 10;
    private const CHANGE_WORDS = ['attach', 'create', 'discard', 'load', 'pragma', 'reset', 'set'];
    private const HARMLESS = '~^\s*(?:(?:re)?set\s+(?:local\s+|session\s+)?'
        . '(?:\w+_timeout|application_name|characteristics|client_min_messages|constraints'
        . '|intervalstyle|standard_conforming_strings\s*(?:=|to)\s*on|transaction|work_mem)\b'
        . '|pragma\s++(?!case_sensitive_like|reverse_unordered_selects)|create\s++(?!temp))~i';
    private const IDENTITY = '~role|schema|search_path|authorization|zone|\ball\b~i';

    /** Identifies the options that the connection was opened with. */
    private readonly string $key;
    private readonly bool $isPersistent;
    private bool $isChanged = false;
    private bool $isShared;
    /** @var array{members: array, inspectedAt: int}|null */
    private ?array $description = null;
    private bool $wasInTransaction = false;

    public function __construct(private readonly Store $store, Connection $connection, PDO $pdo)
    {
        $this->key = json_encode([
            $connection->getConfig(),
            // `DB::reconnect()` uses these options, but does not update the connection's copy.
            config("database.connections.{$connection->getName()}"),
            $connection->getNameWithReadWriteType(),
        ], JSON_PARTIAL_OUTPUT_ON_ERROR | JSON_INVALID_UTF8_SUBSTITUTE);
        $this->isPersistent = $pdo->getAttribute(PDO::ATTR_PERSISTENT);
        // The same options can lead to the primary in one request, and to a standby in the next.
        $this->isShared = $pdo === $connection->getRawPdo()
            && !str_ends_with((string) $connection->getNameWithReadWriteType(), '::read')
            && !str_contains(implode(',', (array) $connection->getConfig('host')), ',');
        // A persistent connection outlives this object, with the settings of earlier requests.
        if ($this->isPersistent && $store->get("changed $this->key")) {
            $this->isChanged = true;
            $this->isShared = false;
        }
    }

    /** True if this statement can change what later ones on its connection return. */
    public static function isChangedBy(Sql $sql): bool
    {
        return in_array($sql->verb, self::CHANGE_WORDS, true)
            ? !preg_match(self::HARMLESS, $sql->code)
            : preg_match('~\bset_config\s*\(~i', $sql->code) === 1;
    }

    /** Takes a statement that changes the session, or ends a transaction. */
    public function note(Sql $sql, array $bindings): void
    {
        if ($sql->endsTransaction()) {
            $this->noteTransaction();
            return;
        }
        if ($this->isPersistent && !$this->isChanged) {
            $this->store->put("changed $this->key", true);
        }
        $this->isChanged = true;
        $words = implode(' ', [$sql->text, ...array_filter($bindings, is_string(...))]);
        if (preg_match(self::IDENTITY, $words)) {
            $this->isShared = false;
            $this->description = null;
        }
    }

    /** A `SET` can end with its transaction or savepoint. */
    public function noteTransaction(): void
    {
        if (!$this->isShared) {
            $this->description = null;
        }
    }

    /** Returns an item of `connections`. */
    public function describe(PDO $pdo): array
    {
        // Laravel reports a commit only after it has run the `afterCommit` callbacks.
        if ($pdo->inTransaction() !== $this->wasInTransaction) {
            $this->wasInTransaction = $pdo->inTransaction();
            $this->noteTransaction();
        }
        if ($this->isShared && !self::isFresh($this->description)) {
            $this->description = $this->store->get("connection $this->key");
        }
        if (!self::isFresh($this->description)) {
            $this->description = ['members' => Inspector::inspect($pdo), 'inspectedAt' => time()];
            if ($this->isShared) {
                $this->store->put("connection $this->key", $this->description);
            }
        }
        return $this->description['members'] + ($this->isChanged ? ['changed' => true] : []);
    }

    private static function isFresh(?array $description): bool
    {
        return $description !== null
            && abs(time() - $description['inspectedAt']) < self::DESCRIPTION_MAX_AGE_S;
    }
}
