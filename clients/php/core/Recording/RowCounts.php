<?php

declare(strict_types=1);

namespace Tidings\Recording;

/**
 * The rows that each write has affected, by its entry in the recording.
 *
 * If a count is too high, the server can take another writer's change for the request's own. So a
 * write in a transaction has one only once that has committed, with no rollback between.
 */
final class RowCounts
{
    /** @var array<string, int> */
    public array $sums = [];

    /** @var array<string, true> */
    private array $unknown = [];
    /** @var array<int, array<string, true>> */
    private array $uncommitted = [];

    /** @param int|null $transaction Identifies the connection, unless the write has committed. */
    public function add(string $entry, ?int $rows, ?int $transaction): void
    {
        $this->sums[$entry] = ($this->sums[$entry] ?? 0) + ($rows ?? 0);
        if ($rows === null) {
            $this->unknown[$entry] = true;
        } elseif ($rows > 0 && $transaction !== null) {
            $this->uncommitted[$transaction][$entry] = true;
        }
    }

    public function endTransaction(int $transaction, bool $isCommitted): void
    {
        if (!$isCommitted) {
            $this->unknown += $this->uncommitted[$transaction] ?? [];
        }
        unset($this->uncommitted[$transaction]);
    }

    /** @return array<string, int> */
    public function known(): array
    {
        return array_diff_key($this->sums, $this->unknown, ...$this->uncommitted);
    }
}
