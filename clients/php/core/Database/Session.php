<?php

declare(strict_types=1);

namespace Tidings\Database;

use PDO;
use Tidings\Recording\Store;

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
    // Each of these two matches assignments in a `SET` of MySQL.
    private const MYSQL_HARMLESS = 'transaction\b.*|sql_auto_is_null\s*=\s*0'
        . '|(?:\w+_timeout|autocommit|foreign_key_checks|max_execution_time|max_statement_time'
        . '|sql_big_selects|sql_notes|sql_safe_updates|unique_checks)\s*:?=[^,]*+';
    private const MYSQL_DESCRIBED = '(?:character\s+set|charset|collation_connection|names|sql_mode'
        . '|time_zone)\b(?:[^,()]|(?<group>\((?:[^()]|(?&group))*+\)))*+';
    private const MYSQL_IDENTITY = '~\buse\b|names|char|collation|sql_mode|time_zone~i';

    /** Null for a database that Tidings cannot follow. */
    public readonly ?Dialect $dialect;

    private readonly bool $isPersistent;
    private bool $isChanged = false;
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
            $other = '~^\s*(?:use|create\s+(?:or\s+replace\s+)?temporary)\b~i';
            return $sql->verb === 'set'
                ? !self::setsOnly($sql, self::MYSQL_HARMLESS)
                : preg_match($other, $sql->code) === 1;
        }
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
        // Many applications run `SET NAMES` in each request, and a description shows its effect.
        $isDescribed = $sql->isMysql()
            && self::setsOnly($sql, self::MYSQL_HARMLESS . '|' . self::MYSQL_DESCRIBED);
        if ($this->isPersistent && !$this->isChanged) {
            $earlier = $this->store->get("changed $this->key");
            $this->store->put("changed $this->key", $earlier || !$isDescribed);
        }
        $this->isChanged = $this->isChanged || !$isDescribed;
        $words = implode(' ', [$sql->text, ...array_filter($bindings, is_string(...))]);
        if (preg_match($sql->isMysql() ? self::MYSQL_IDENTITY : self::IDENTITY, $words)) {
            $this->isShared = false;
            $this->description = null;
        }
    }

    /** Except on MySQL, a `SET` can end with its transaction or savepoint. */
    public function noteTransaction(): void
    {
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
        return $members && $this->isChanged ? $members + ['changed' => true] : $members;
    }

    /** On MySQL, it is certain only while the connection has a description. */
    public function lexer(): Lexer
    {
        $sqlMode = $this->description['members']['settings']['sql_mode'] ?? '';
        return Lexer::of($this->dialect ?? Dialect::Sqlite, $sqlMode);
    }

    private static function setsOnly(Sql $sql, string $assignment): bool
    {
        $scope = '(?:session\s+|local\s+|@@(?:session\.|local\.)?)?';
        $list = "~^\s*set\s(?:\s*$scope(?:$assignment)\s*(?:,|$))++$~is";
        return preg_match($list, $sql->code) === 1;
    }

    private static function isFresh(?array $description): bool
    {
        return $description !== null
            && abs(time() - $description['inspectedAt']) < self::DESCRIPTION_MAX_AGE_S;
    }
}
