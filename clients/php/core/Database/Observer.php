<?php

declare(strict_types=1);

namespace Tidings\Database;

use Closure;
use PDO;
use PDOStatement;
use Tidings\ReadOnly\Barrier;
use Tidings\Recording\Outcome;
use Tidings\Recording\Recording;
use Tidings\Recording\Store;
use WeakMap;
use WeakReference;

/**
 * Notes the statements of one `Tidings\PDO`.
 *
 * It inspects the connection only before a statement. Afterwards, that would reset what the
 * application is about to read, such as `errorInfo()` or `lastInsertId()`.
 */
final class Observer
{
    /** True once a read has run outside a recording. */
    public static bool $hasMissedRead = false;
    public static bool $hasMissedWrite = false;

    /** @var WeakMap<PDOStatement, self>|null */
    private static ?WeakMap $byStatement = null;

    /** @var WeakReference<PDO> A strong one would keep the connection open. */
    private readonly WeakReference $pdo;
    private readonly Session $session;
    /** PDO does not notice a `BEGIN` on SQLite. */
    private bool $hasBegun = false;

    /** @param array $options All else that the connection was opened with. */
    public function __construct(PDO $pdo, string $dsn, array $options)
    {
        Outcome::$hasDriver = true;
        $this->pdo = WeakReference::create($pdo);
        $flags = JSON_PARTIAL_OUTPUT_ON_ERROR | JSON_INVALID_UTF8_SUBSTITUTE;
        $key = json_encode([$dsn, $options], $flags);
        // SQLite's functions differ between scripts, and a list of hosts can lead to a standby.
        $isShared = preg_match('~^(?:mysql|pgsql):[^,]*$~', $dsn) === 1;
        $this->session = new Session(Store::temporary(), $pdo, $key, $isShared);
    }

    /** @param Closure(): bool $execute */
    public static function execute(PDOStatement $statement, Closure $execute): bool
    {
        $observer = self::$byStatement[$statement] ?? null;
        return $observer?->run($statement->queryString, $statement, $execute) ?? $execute();
    }

    /** @param Closure(): (PDOStatement|false) $prepare */
    public function prepare(string $query, Closure $prepare): PDOStatement|false
    {
        $statement = false;
        try {
            $statement = $prepare();
        } finally {
            if ($statement === false || $statement instanceof \Tidings\PDOStatement) {
                Recording::observe(fn () => $this->afterPrepare($query, $statement));
            }
        }
        if ($statement !== false && !$statement instanceof \Tidings\PDOStatement) {
            $this->takeHiddenExecution($query);
        }
        return $statement;
    }

    /**
     * Runs a script, and notes it even if it fails.
     *
     * @param Closure(): (PDOStatement|int|bool) $run
     */
    public function run(string $query, ?PDOStatement $statement, Closure $run): mixed
    {
        $script = Recording::observe(fn (): array => $this->before($query));
        $this->check($query, $script);
        $values = Recording::observe(fn (): ?array => $statement && Recording::active()
            ? Bindings::of($statement)->values($this->session->dialect)
            : []);
        $result = false;
        try {
            return $result = $run();
        } finally {
            $outcome = $result === true ? $statement ?? true : $result;
            Recording::observe(fn () => $this->after($script ?? [], $values, $outcome));
            Recording::observe(fn () => $this->noteOutcome($script ?? [], $result !== false));
        }
    }

    private function afterPrepare(string $query, PDOStatement|false $statement): void
    {
        if ($statement === false) {
            $this->after($this->before($query, canInspect: false), null, false);
            Outcome::$current?->doubt();
        } else {
            self::$byStatement ??= new WeakMap();
            self::$byStatement[$statement] = $this;
        }
    }

    /** Another class of statement hides its executions, so preparing it counts as one. */
    private function takeHiddenExecution(string $query): void
    {
        $script = Recording::observe(fn (): array => $this->before($query));
        $this->check($query, $script);
        Recording::observe(function () use ($script): void {
            Recording::active()?->gaps->warn(
                'the statement class hides its values, so any write to a table that it reads '
                . 'refetches the page; let it extend Tidings\PDOStatement',
            );
            $this->after($script, [], true);
            if (array_filter($script, static fn (Sql $sql): bool => $sql->isWrite())) {
                Outcome::$current?->noteUncertain();
            }
        });
    }

    /** @param list<Sql>|null $script Null if the recorder has failed. */
    private function check(string $query, ?array $script): void
    {
        Barrier::checkScript(
            fn (): array => $script ?? $this->split($query),
            function (Recording $recording) use ($query): void {
                $session = $this->session;
                $description = $session->lastDescription() ?? $session->describe($this->pdo->get());
                $connection = $session->dialect === null ? null : $description;
                $recording->statements->addStopped($this->split($query), $connection);
            },
        );
    }

    /** @return list<Sql> */
    private function split(string $query): array
    {
        $lexer = $this->session->lexer();
        $convert = static fn (string $part): Sql => Sql::fromPdo($part, $lexer);
        return array_map($convert, $lexer->split($query));
    }

    /** @return list<Sql> */
    private function before(string $query, bool $canInspect = true): array
    {
        $session = $this->session;
        $needsDescription = $canInspect && !$session->lastDescription() && Recording::active();
        // Its mode decides how the script is read.
        if ($needsDescription && $session->dialect === Dialect::Mysql) {
            $session->describe($this->pdo->get());
        }
        $script = $this->split($query);
        // On Postgres, no statement may precede a `SET TRANSACTION`.
        $isControl = static fn (Sql $sql): bool => $sql->isControl();
        if ($needsDescription && array_filter($script, $isControl) !== $script) {
            $session->describe($this->pdo->get());
        }
        return $script;
    }

    /**
     * @param list<Sql> $script
     * @param PDOStatement|int|bool $outcome False after a failure, and true if nothing is known.
     */
    private function after(array $script, ?array $values, PDOStatement|int|bool $outcome): void
    {
        $recording = Recording::active();
        foreach ($script as $sql) {
            if ($sql->isRead()) {
                self::$hasMissedRead = self::$hasMissedRead || $recording === null;
                $params = $values === null ? null : $sql->params($values);
                $recording?->statements->add($sql, $params, $this->description($recording));
            } elseif ($recording !== null && !$sql->isControl()) {
                $this->addWrite($recording, $sql, count($script) === 1 ? $outcome : true);
            } elseif (!$sql->isControl()) {
                self::$hasMissedWrite = true;
            }
            $this->noteState($recording, $sql, $values ?? [], $outcome !== false);
        }
    }

    /** @param list<Sql> $script */
    private function noteOutcome(array $script, bool $isDone): void
    {
        $outcome = Outcome::$current;
        foreach ($outcome === null ? [] : $script as $sql) {
            match (true) {
                // A script can commit or roll back any of its statements, also if it fails.
                count($script) > 1 && $sql->isWrite() => $outcome->noteUncertain(),
                $isDone => $outcome->note($sql, $this->id(), $this->isInTransaction()),
                default => $outcome->doubt(),
            };
        }
    }

    private function isInTransaction(): bool
    {
        return $this->hasBegun || $this->pdo->get()->inTransaction();
    }

    /** There is none after a failed `prepare`, or within a script that changes the connection. */
    private function description(Recording $recording): array
    {
        $description = $this->session->lastDescription();
        if ($description === null) {
            $recording->gaps->follow([], $recording->gaps::MAX_AGE_S);
        }
        return $description ?? ['changed' => true];
    }

    private function addWrite(Recording $recording, Sql $sql, PDOStatement|int|bool $outcome): void
    {
        $recording->hasWritten = true;
        $description = $this->session->lastDescription();
        // Without these, its strings cannot be told from its code.
        if ($description === null || $this->session->dialect === null) {
            $recording->statements->addWriteTarget($sql, null, $description ?? ['changed' => true]);
            return;
        }
        // SQLite has no count before the last row of RETURNING is read.
        $rows = match (true) {
            $outcome === true => null,
            $outcome === false => 0,
            is_int($outcome) => $sql->changedRows($outcome),
            $this->session->dialect === Dialect::Sqlite && $outcome->columnCount() > 0 => null,
            default => $sql->changedRows($outcome->rowCount()),
        };
        $transaction = $this->isInTransaction() ? $this->id() : null;
        $recording->statements->addWrite($sql, $rows, $description, $transaction);
    }

    private function noteState(?Recording $recording, Sql $sql, array $values, bool $isDone): void
    {
        if ($sql->endsTransaction() || Session::isChangedBy($sql)) {
            $this->session->note($sql, $values);
        }
        // A failure can roll a transaction back.
        if ($sql->endsTransaction() || !$isDone) {
            $isCommitted = $isDone && in_array($sql->verb, ['commit', 'end'], true);
            $recording?->statements->rows->endTransaction($this->id(), $isCommitted);
        }
        if (in_array($sql->verb, ['begin', 'savepoint'], true)) {
            $this->hasBegun = true;
        } elseif ($isDone && $sql->endsTransaction() && !preg_match('~\bto\b~i', $sql->code)) {
            $this->hasBegun = false;
        }
    }

    private function id(): int
    {
        return spl_object_id($this);
    }
}
