<?php

declare(strict_types=1);

namespace Tidings\Recording;

use Closure;
use Tidings\Database\Sql;

/**
 * Finds out whether a POST or the like has written, for `Tidings-Wrote`. It keeps no statements.
 *
 *     BEGIN, UPDATE, COMMIT                            1
 *     BEGIN, UPDATE, ROLLBACK                          0
 *     BEGIN, UPDATE                                    unknown
 *     BEGIN, UPDATE, ROLLBACK TO a savepoint, COMMIT   unknown
 */
final class Outcome
{
    public const HEADER = 'Tidings-Wrote';

    /** That of the current request, if its response can report it. */
    public static ?self $current = null;

    /** True once the application is known to use a database layer that the recorder sees. */
    public static bool $hasDriver = false;

    private bool $hasCommitted = false;
    private bool $isUncertain = false;
    /** @var array<int, bool> For each open transaction, whether a commit would keep a write. */
    private array $uncommitted = [];

    /** Runs work whose writes are routine. */
    public static function ignoring(Closure $work): mixed
    {
        $outcome = self::$current;
        self::$current = null;
        try {
            return $work();
        } finally {
            self::$current = $outcome;
        }
    }

    /**
     * Takes a statement that has succeeded.
     *
     * @param int $connection Identifies its connection.
     * @param bool $isOpen True if that is in a transaction afterwards.
     */
    public function note(Sql $sql, int $connection, bool $isOpen): void
    {
        if ($sql->matches('savepoint_rollback')) {
            $this->doubt();
        } elseif ($sql->endsTransaction()) {
            $this->endTransaction($connection, in_array($sql->verb, ['commit', 'end'], true));
        } elseif ($sql->isWrite()) {
            // A statement such as CALL need not write.
            $isCertain = $sql->changedRows(1) !== null;
            $this->uncommitted[$connection] = $isCertain || !empty($this->uncommitted[$connection]);
            if (!$isOpen) {
                $this->endTransaction($connection, isCommitted: true);
            }
        }
    }

    /** Takes an error or a rollback to a savepoint, which can undo uncommitted writes. */
    public function doubt(): void
    {
        $this->uncommitted = array_fill_keys(array_keys($this->uncommitted), false);
    }

    public function endTransaction(int $connection, bool $isCommitted): void
    {
        if ($isCommitted && isset($this->uncommitted[$connection])) {
            $this->uncommitted[$connection] ? $this->noteCommitted() : $this->noteUncertain();
        }
        unset($this->uncommitted[$connection]);
    }

    public function noteCommitted(): void
    {
        $this->hasCommitted = true;
    }

    /** Takes anything that may have written unseen. */
    public function noteUncertain(): void
    {
        $this->isUncertain = true;
    }

    /**
     * Returns the header's new value, if it gets one.
     *
     * @param bool $isComplete False if the request can still run code for its body.
     * @param bool $isReported True if a proxied response reports the writes of its origin.
     */
    public function header(bool $isComplete, bool $isReported): ?string
    {
        if ($this->hasCommitted) {
            return '1';
        }
        $isKnown = self::$hasDriver && !$this->isUncertain && $this->uncommitted === [];
        return $isKnown && $isComplete && !$isReported ? '0' : null;
    }
}
