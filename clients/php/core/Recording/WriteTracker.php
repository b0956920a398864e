<?php

declare(strict_types=1);

namespace Tidings\Recording;

use SessionHandlerInterface;
use Tidings\Database\Sql;

/**
 * Decides `Tidings-Wrote: 0`, by which a page distinguishes a validation error from a save.
 * It keeps no statement, and errs towards a write.
 */
final class WriteTracker
{
    public const HEADER = 'Tidings-Wrote';

    /** Null unless the current request can get the header. */
    public static ?self $current = null;

    private bool $mayHaveWritten = false;
    /** @var array<int, true> The connections whose open transaction has written. */
    private array $uncommitted = [];

    public function hasWrittenNothing(): bool
    {
        return !$this->mayHaveWritten && $this->uncommitted === [];
    }

    public function assumeWrite(): void
    {
        $this->mayHaveWritten = true;
    }

    /** Takes a statement that has run. */
    public function note(Sql $sql, int $connection, bool $isInTransaction): void
    {
        if ($this->mayHaveWritten) {
            return;
        }
        // A rollback to a savepoint can leave earlier writes, so it undoes none here.
        if ($sql->endsTransaction() && !preg_match('~\bto\b~i', $sql->code)) {
            $this->endTransaction($connection, in_array($sql->verb, ['commit', 'end'], true));
        }
        $isKnown = isset($this->uncommitted[$connection]);
        if ($isKnown || $sql->isControl() || $sql->isRead() || self::isInSessionHandler()) {
            return;
        }
        if ($isInTransaction) {
            $this->uncommitted[$connection] = true;
        } else {
            $this->assumeWrite();
        }
    }

    public function endTransaction(int $connection, bool $isCommitted): void
    {
        if ($isCommitted && isset($this->uncommitted[$connection])) {
            $this->assumeWrite();
        }
        unset($this->uncommitted[$connection]);
    }

    /** Wrapping the handler, as a refetch does, would change how PHP validates and saves. */
    private static function isInSessionHandler(): bool
    {
        foreach (array_column(debug_backtrace(DEBUG_BACKTRACE_IGNORE_ARGS), 'class') as $class) {
            if (is_subclass_of($class, SessionHandlerInterface::class)) {
                return true;
            }
        }
        return false;
    }
}
