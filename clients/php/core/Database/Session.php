<?php

declare(strict_types=1);

namespace Tidings\Database;

use PDO;
use Tidings\Recording\Store;
use Tidings\Rules;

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

    /** Null for a database that Tidings cannot follow. */
    public readonly ?Dialect $dialect;

    private readonly bool $isPersistent;
    private bool $isChanged = false;
    private bool $hasLocalChange = false;
    /** @var array{members: array, inspectedAt: int}|null */
    private ?array $description = null;
    private bool $wasInTransaction = false;

    /**
     * @param string $key Identifies the options that the connection was opened with.
     * @param bool $isShared False if these can lead to another server or state next time.
     */
    public function __construct(
        private readonly Store $store,
        PDO $pdo,
        private readonly string $key,
        private bool $isShared,
    ) {
        $this->dialect = Dialect::ofDriver($pdo->getAttribute(PDO::ATTR_DRIVER_NAME));
        $this->isPersistent = $pdo->getAttribute(PDO::ATTR_PERSISTENT);
        // A persistent connection outlives this object, with the settings of earlier requests.
        $earlierChange = $this->isPersistent ? $store->get("changed $this->key") : null;
        if ($earlierChange !== null) {
            $this->isChanged = $earlierChange;
            $this->isShared = false;
        }
    }

    /** True if this statement can change what later ones on its connection return. */
    public static function isChangedBy(Sql $sql): bool
    {
        if ($sql->isMysql()) {
            return self::hasUndescribedEffect($sql)
                || ($sql->verb === 'set' && $sql->matches('mysql_described'));
        }
        return $sql->matches('setting_change')
            ? !$sql->matches('harmless_setting')
            : stripos($sql->text, 'set_config') !== false && $sql->matches('set_config_call');
    }

    /** Takes a statement that changes the session, or ends a transaction. */
    public function note(Sql $sql, array $bindings): void
    {
        if ($sql->endsTransaction()) {
            $this->noteTransaction(isOver: !$sql->matches('savepoint_rollback'));
            return;
        }
        // Many applications run `SET NAMES` in each request, and a description shows its effect.
        $isDescribed = $sql->isMysql() && !self::hasUndescribedEffect($sql);
        $isLocal = !$sql->isMysql() && $sql->matches('local_setting');
        $this->hasLocalChange = $this->hasLocalChange || $isLocal;
        if ($this->isPersistent && !$this->isChanged && !$isLocal) {
            $earlier = $this->store->get("changed $this->key");
            $this->store->put("changed $this->key", $earlier || !$isDescribed);
        }
        $this->isChanged = $this->isChanged || !($isDescribed || $isLocal);
        $words = implode(' ', [$sql->text, ...array_filter($bindings, is_string(...))]);
        $rule = $sql->isMysql() ? 'mysql_identity_setting' : 'identity_setting';
        if (Rules::matches($rule, $words)) {
            $this->isShared = false;
            $this->description = null;
        }
    }

    /** Except on MySQL, a `SET` can end with its transaction or savepoint. */
    public function noteTransaction(bool $isOver = false): void
    {
        $this->hasLocalChange = $this->hasLocalChange && !$isOver;
        if (!$this->isShared && $this->dialect !== Dialect::Mysql) {
            $this->description = null;
        }
    }

    /**
     * Returns an item of `connections`. On MySQL, call it only before a statement, because an
     * inspection resets `lastInsertId()` and `FOUND_ROWS()`.
     */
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
        return $this->lastDescription();
    }

    /** Returns that item without running a statement, or null if that would be needed. */
    public function lastDescription(): ?array
    {
        $members = $this->description['members'] ?? null;
        $isChanged = $this->isChanged || $this->hasLocalChange;
        return $members && $isChanged ? $members + ['changed' => true] : $members;
    }

    /** On MySQL, it is certain only while the connection has a description. */
    public function lexer(): Lexer
    {
        $sqlMode = $this->description['members']['settings']['sql_mode'] ?? '';
        return Lexer::of($this->dialect ?? Dialect::Sqlite, $sqlMode);
    }

    private static function hasUndescribedEffect(Sql $sql): bool
    {
        $known = array_map(Rules::pattern(...), ['mysql_harmless', 'mysql_described']);
        return $sql->matches('mysql_change')
            || ($sql->verb === 'set' && str_contains(preg_replace($known, ' ', $sql->code), '='));
    }

    private static function isFresh(?array $description): bool
    {
        return $description !== null
            && abs(time() - $description['inspectedAt']) < self::DESCRIPTION_MAX_AGE_S;
    }
}
