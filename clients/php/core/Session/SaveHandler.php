<?php

declare(strict_types=1);

namespace Tidings\Session;

use Closure;
use SessionHandler;
use SessionHandlerInterface;
use SessionIdInterface;
use SessionUpdateTimestampHandlerInterface;

/**
 * Wraps a save handler of PHP's sessions. In a refetch, it saves changes, but no mere visit.
 *
 *     the refetch only reads, or advances `last_seen`   nothing is saved, not even the time
 *     it removes `flash`                                nothing is saved
 *     it removes `flash`, and sets `token`              `token` is saved, and `flash` stays
 */
final class SaveHandler implements
    SessionHandlerInterface,
    SessionIdInterface,
    SessionUpdateTimestampHandlerInterface
{
    public bool $hasWritten = false;
    /** The data that was read first. */
    public ?string $loaded = null;

    /** @var (Closure(): array)|null Returns an item for each key whose stored value must stay. */
    public ?Closure $findUndone = null;

    /** @var array<string, string> The data that was last read or written, by ID. */
    private array $stored = [];

    /** @param Closure(Closure): mixed $unrecorded Runs each call of `$inner`. */
    public function __construct(
        private readonly SessionHandlerInterface $inner,
        private readonly bool $isRefetch,
        private readonly Closure $unrecorded,
    ) {
    }

    public function hasRead(string $id): bool
    {
        return isset($this->stored[$id]);
    }

    public function hadData(string $id): bool
    {
        return !in_array($this->stored[$id] ?? '', ['', serialize([])], true);
    }

    public function isStored(string $id, string $data): bool
    {
        return $data === ($this->stored[$id] ?? '');
    }

    public function open(string $path, string $name): bool
    {
        return $this->succeeds('open', $path, $name);
    }

    public function close(): bool
    {
        return $this->succeeds('close');
    }

    public function read(string $id): string|false
    {
        $data = $this->call('read', $id);
        $this->stored[$id] = is_string($data) ? $data : '';
        $this->loaded ??= $this->stored[$id];
        return is_string($data) ? $data : false;
    }

    public function write(string $id, string $data): bool
    {
        if ($this->isRefetch) {
            $data = $this->changedData($id, $data);
        }
        if ($data === null) {
            return true;
        }
        $this->hasWritten = $this->hasWritten || !$this->isStored($id, $data);
        $this->stored[$id] = $data;
        return $this->succeeds('write', $id, $data);
    }

    public function updateTimestamp(string $id, string $data): bool
    {
        $method = method_exists($this->inner, 'updateTimestamp') ? 'updateTimestamp' : 'write';
        return $this->isRefetch || $this->succeeds($method, $id, $data);
    }

    public function destroy(string $id): bool
    {
        $this->hasWritten = true;
        return $this->succeeds('destroy', $id);
    }

    public function gc(int $max_lifetime): int|false
    {
        $count = $this->call('gc', $max_lifetime);
        return $count === false ? false : (int) $count;
    }

    // phpcs:ignore PSR1.Methods.CamelCapsMethodName
    public function create_sid(): string
    {
        $isOwn = method_exists($this->inner, 'create_sid');
        return $isOwn ? $this->call('create_sid') : session_create_id();
    }

    /** With `session.use_strict_mode`, PHP replaces an ID that is not valid. */
    public function validateId(string $id): bool
    {
        if (method_exists($this->inner, 'validateId')) {
            return $this->succeeds('validateId', $id);
        }
        if ($this->inner::class !== SessionHandler::class) {
            // PHP accepts the ID then. It also asks whether a new ID is taken.
            return $id === session_id();
        }
        // SessionHandler hides the check of PHP's handlers, and its `read` creates a file.
        $data = preg_match('~^[a-z\d,-]{1,256}$~iD', $id) ? $this->call('read', $id) : false;
        if ($data === '') {
            $this->call('destroy', $id);
        }
        return $data !== false && $data !== '';
    }

    /** Returns what a refetch must save, if anything. */
    private function changedData(string $id, string $data): ?string
    {
        if ($this->isStored($id, $data)) {
            return null;
        }
        if (!isset($_SESSION)) {
            return $data;
        }
        $undone = $this->findUndone?->__invoke() ?? [];
        // PHP has several formats, which it decodes only into this variable.
        $current = $_SESSION;
        try {
            $_SESSION = [];
            if ($this->hadData($id)) {
                session_decode($this->stored[$id]);
            }
            $earlier = $_SESSION;
            $isFlash = static fn (mixed $value, int|string $key): bool
                => $value && stripos((string) $key, 'flash') !== false;
            $flash = array_filter($earlier, $isFlash, ARRAY_FILTER_USE_BOTH);
            $kept = $flash + array_intersect_key($earlier, $undone);
            $_SESSION = array_diff_key($current, $kept) + $kept;
            $copies = array_map(Times::comparable(...), [$earlier, $_SESSION]);
            return Times::isSameOrLater(...$copies) ? null : (string) session_encode();
        } finally {
            $_SESSION = $current;
        }
    }

    private function call(string $method, mixed ...$arguments): mixed
    {
        return ($this->unrecorded)(fn (): mixed => $this->inner->$method(...$arguments));
    }

    /** PHP still accepts 0 for true, and -1 for false. */
    private function succeeds(string $method, mixed ...$arguments): bool
    {
        return in_array($this->call($method, ...$arguments), [true, 0], true);
    }
}
