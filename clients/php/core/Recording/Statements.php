<?php

declare(strict_types=1);

namespace Tidings\Recording;

use Tidings\Database\Sql;

/**
 * Collects the statements of one request, without duplicates and within a recording's limits.
 *
 * A page runs 3 statements once, and `select * from users where id = $1` for each of 5,000 rows.
 * At the 1,001st statement, that form is replaced by its outline, which has no parameters and is
 * followed by its tables. Its later executions add nothing, and the other 3 keep their parameters.
 */
final class Statements
{
    private const COUNT_MAX = 1000;
    // The server accepts 2 MiB. The remainder is for the other members of the body.
    private const BYTES_MAX = (2048 - 64) * 1024;
    private const JSON = JSON_UNESCAPED_SLASHES | JSON_UNESCAPED_UNICODE;

    /** False if a statement is missing. */
    public bool $isComplete = true;
    /** True if not even the table of a write is sent. */
    public bool $hasUnknownWrites = false;
    /** False once no read can affect the response. */
    public bool $takesReads = true;
    public readonly RowCounts $rows;

    /** @var array<string, int> The index of each connection, by its JSON. */
    private array $connections = [];
    /** @var array<string, array{Sql, int}> Each statement and its connection, by their JSON. */
    private array $entries = [];
    private int $bytes = 0;
    /** @var array<string, true> The outlines that stand for all statements of their form. */
    private array $coarse = [];
    /** @var array<string, true> The writes that have only their verb and table. */
    private array $targets = [];
    /** @var list<array{Sql, list<array>}> Statements that were prepared, but have not finished. */
    private array $attempts = [];

    public function __construct()
    {
        $this->rows = new RowCounts();
    }

    /**
     * @param list<mixed>|null $params Without them, a read is followed by its tables.
     * @param array $connection An item of `connections`.
     */
    public function add(Sql $sql, ?array $params, array $connection): void
    {
        if (!$this->takesReads) {
            return;
        }
        $index = $this->connectionIndex($connection);
        if ($this->coarse !== [] && isset($this->coarse[self::entry($sql->outline(), $index)])) {
            return;
        }
        $members = ['sql' => $sql->text, 'params' => $params, 'connection' => $index];
        // Bytes that are not UTF-8 have no JSON.
        $exact = $params === null ? false : json_encode($members, self::JSON);
        $this->insert($exact ?: self::entry($sql, $index), $sql, $index);
        if ($this->load() > 1) {
            $this->shrink();
        }
    }

    /** Adds a write as its outline. `$transaction` is that of `RowCounts::add`. */
    public function addWrite(Sql $sql, ?int $rows, array $connection, ?int $transaction): void
    {
        $index = $this->connectionIndex($connection);
        $outline = $sql->writeOutline();
        $entry = self::entry($outline, $index, $sql->isRoutine);
        $this->rows->add($entry, $rows, $transaction);
        $this->insert($entry, $outline, $index);
        if ($this->load() > 1) {
            $this->shrink();
        }
    }

    /** Adds only the verb and the table of a write. */
    public function addWriteTarget(Sql $sql, ?int $rows, array $connection): void
    {
        $this->insertTarget($sql, $rows, $this->connectionIndex($connection));
        if ($this->load() > 1) {
            $this->shrink();
        }
    }

    /**
     * Adds a script that has not run.
     *
     * @param list<Sql> $script
     * @param array|null $connection Null if its strings cannot be told from its code.
     */
    public function addStopped(array $script, ?array $connection): void
    {
        foreach ($script as $sql) {
            match (true) {
                $sql->isControl() => null,
                $sql->isRead() => $this->add($sql, null, $connection ?? ['changed' => true]),
                $connection === null => $this->addWriteTarget($sql, 0, ['changed' => true]),
                default => $this->addWrite($sql, 0, $connection, null),
            };
        }
    }

    /**
     * Laravel reports no failures, but an application can catch one that depends on the rows. So a
     * statement counts as failed from here until `confirmAttempt`.
     *
     * @param list<array> $connections
     */
    public function noteAttempt(Sql $sql, array $connections): void
    {
        $this->attempts[] = [$sql, $connections];
        if (count($this->attempts) > self::COUNT_MAX) {
            $this->addFailedAttempts();
        }
    }

    public function isAttempted(Sql $sql): bool
    {
        return $this->attempts !== [] && end($this->attempts)[0]->text === $sql->text;
    }

    public function confirmAttempt(Sql $sql): void
    {
        if ($this->isAttempted($sql)) {
            array_pop($this->attempts);
        }
    }

    public function addFailedAttempts(): void
    {
        foreach (array_splice($this->attempts, 0) as [$sql, $connections]) {
            foreach ($connections as $connection) {
                $sql->isRead()
                    ? $this->add($sql, null, $connection)
                    : $this->addWrite($sql, 0, $connection, null);
            }
        }
    }

    /** Returns the body of the PUT, with these further members, of which there is at least one. */
    public function encode(array $members): string
    {
        $rows = $this->rows->known();
        $withRows = static fn (string $entry): string => isset($rows[$entry])
            ? substr($entry, 0, -1) . ",\"rows\":{$rows[$entry]}}"
            : $entry;
        return sprintf(
            '{"statements":[%s],"connections":[%s],%s',
            implode(',', array_map($withRows, array_keys($this->entries))),
            implode(',', array_keys($this->connections)),
            substr(self::json($members), 1),
        );
    }

    private function connectionIndex(array $connection): int
    {
        $json = $connection === [] ? '{}' : self::json($connection);
        if (!isset($this->connections[$json])) {
            $this->connections[$json] = count($this->connections);
            $this->bytes += strlen($json) + 1;
        }
        return $this->connections[$json];
    }

    private function insert(string $entry, Sql $sql, int $connection): void
    {
        if (!isset($this->entries[$entry])) {
            $this->entries[$entry] = [$sql, $connection];
            $this->bytes += strlen($entry) + 1;
        }
    }

    private function insertTarget(Sql $sql, ?int $rows, int $connection): void
    {
        $target = $sql->writeTarget();
        if ($target === null) {
            $this->hasUnknownWrites = true;
            return;
        }
        $entry = self::entry($target, $connection, $sql->isRoutine);
        $this->targets[$entry] = true;
        $this->rows->add($entry, $rows, null);
        $this->insert($entry, $target, $connection);
    }

    private function remove(string $entry): void
    {
        unset($this->entries[$entry], $this->rows->sums[$entry]);
        $this->bytes -= strlen($entry) + 1;
    }

    /** Replaces the largest forms by their outlines, until half of the room is free. */
    private function shrink(): void
    {
        $forms = [];
        foreach ($this->entries as $entry => [$sql, $connection]) {
            if (!isset($this->coarse[$entry]) && !isset($this->rows->sums[$entry])) {
                $forms[self::entry($sql->outline(), $connection)][] = $entry;
            }
        }
        $loads = array_map(static function (array $entries): float {
            return self::share(count($entries), array_sum(array_map(strlen(...), $entries)));
        }, $forms);
        arsort($loads);
        foreach (array_keys($loads) as $outline) {
            if ($this->load() <= 0.5) {
                return;
            }
            [$sql, $connection] = $this->entries[$forms[$outline][0]];
            array_map($this->remove(...), $forms[$outline]);
            $this->coarse[$outline] = true;
            $this->insert($outline, $sql->outline(), $connection);
        }
        while ($this->entries !== [] && $this->load() > 1) {
            $this->evict();
        }
    }

    /** Drops the latest read, or reduces the latest write to its target. Targets go last. */
    private function evict(): void
    {
        $this->isComplete = false;
        $entry = array_key_last(array_diff_key($this->entries, $this->targets) ?: $this->entries);
        [$sql, $connection] = $this->entries[$entry];
        $isWrite = isset($this->rows->sums[$entry]);
        $this->remove($entry);
        unset($this->coarse[$entry]);
        if (isset($this->targets[$entry])) {
            $this->hasUnknownWrites = true;
        } elseif ($isWrite) {
            $this->insertTarget($sql, null, $connection);
        }
    }

    private function load(): float
    {
        return self::share(count($this->entries), $this->bytes);
    }

    /** The share of the tighter limit that is used. */
    private static function share(int $count, int $bytes): float
    {
        return max($count / self::COUNT_MAX, $bytes / self::BYTES_MAX);
    }

    /** A statement without its parameters. */
    private static function entry(Sql $sql, int $connection, bool $isRoutine = false): string
    {
        $routine = $isRoutine ? ['routine' => true] : [];
        return self::json(['sql' => $sql->text, 'connection' => $connection, ...$routine]);
    }

    private static function json(array $members): string
    {
        return json_encode($members, self::JSON | JSON_INVALID_UTF8_SUBSTITUTE);
    }
}
