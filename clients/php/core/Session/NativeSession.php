<?php

declare(strict_types=1);

namespace Tidings\Session;

use Closure;
use SessionHandler;
use SessionHandlerInterface;
use Tidings\Http\Headers;

/** Keeps a refetch from renewing PHP's own session, or from replacing a newer cookie. */
final class NativeSession
{
    private ?SaveHandler $handler = null;
    /** The session as the request has found it, once that is known. */
    private ?array $loaded = null;
    /** @var array<string, ?string> The file that the cookie named at the start, by its ID. */
    private array $files = [];

    /**
     * @param Closure(Closure): mixed $unrecorded Runs each call of a save handler.
     * @param Closure(): array $findUndone See `SaveHandler`.
     */
    public function __construct(
        private readonly bool $isRefetch,
        private readonly Closure $unrecorded,
        private readonly Closure $findUndone,
    ) {
    }

    /** Releases the session's lock. */
    public static function close(): void
    {
        if (self::isOpen()) {
            session_write_close();
        }
    }

    public function wrap(SessionHandlerInterface $handler): SaveHandler
    {
        $this->handler = new SaveHandler($handler, $this->isRefetch, $this->unrecorded);
        $this->handler->findUndone = $this->findUndone;
        return $this->handler;
    }

    /** Wraps the handler that PHP is configured with, such as `files` or `redis`. */
    public function attach(): void
    {
        if (!extension_loaded('session') || session_module_name() === 'user') {
            return;
        }
        // The handler of an open session cannot be replaced.
        $data = self::isOpen() ? $_SESSION : null;
        if ($data !== null) {
            session_abort();
        }
        session_set_save_handler($this->wrap(new SessionHandler()), false);
        if ($data !== null) {
            session_start();
            $_SESSION = $data;
        }
    }

    /** True if the application has opened a session with a handler that is not wrapped. */
    public function isUnwatched(): bool
    {
        return isset($_SESSION) && self::id() !== '' && !$this->handler?->hasRead(self::id());
    }

    /** Reads the file ahead, for a session that is saved before the first call of `look`. */
    public function readAhead(): void
    {
        $id = extension_loaded('session') ? $_COOKIE[session_name()] ?? null : null;
        if (is_string($id)) {
            $this->files[$id] = StoredData::readFile($id);
        }
    }

    /**
     * Notes the loaded session, if there is one by now. PHP has no hook for that except the save
     * handler, which a first view keeps. Without a file, earlier changes are missed.
     */
    public function look(): void
    {
        if ($this->loaded !== null || empty($_SESSION) || self::id() === '') {
            return;
        }
        // An open session is locked, so no other request has changed its file.
        $text = $this->handler?->loaded
            ?? (self::isOpen() ? StoredData::readFile(self::id()) : null)
            ?? $this->files[self::id()]
            ?? (isset($_COOKIE[session_name()]) ? null : '');
        // Serialising an object can run a statement, which calls this again.
        $this->loaded = [];
        $this->loaded = ($text === null ? null : StoredData::decode($text))
            ?? StoredData::present();
    }

    /** @return array<list<string>> The lost strings by replaced key. */
    public function replacedValues(): array
    {
        $this->look();
        return $this->loaded ? Times::replacedValues($this->loaded, StoredData::present()) : [];
    }

    /** @return list<int|string> */
    public function addedKeys(): array
    {
        return $this->loaded === null
            ? []
            : array_keys(array_diff_key(StoredData::present(), $this->loaded));
    }

    public function mayHaveChanged(): bool
    {
        if ($this->isUnwatched() || $this->handler?->hasWritten) {
            return true;
        }
        return self::isOpen() && !$this->handler->isStored(self::id(), (string) session_encode());
    }

    /** @param array<string, string> $received The cookies as the browser has sent them. */
    public function filterCookies(array $received): void
    {
        $current = SpareCookie::replacements($received) + $received;
        Headers::editCookies(function (string $cookie) use ($received, $current): ?string {
            [$name, $value] = explode('=', explode(';', $cookie)[0], 2) + ['', ''];
            $isCleared = preg_match('~;\s*max-age=(?:0|-)~i', $cookie);
            // It would be renewed, and could overwrite a newer one.
            if (!$isCleared && rawurldecode($value) === ($current[$name] ?? null)) {
                return null;
            }
            $isWatched = $this->handler !== null && !$this->isUnwatched();
            if ($isCleared || !$isWatched || $name !== session_name()) {
                return $cookie;
            }
            return match (true) {
                $this->handler->hadData($current[$name] ?? '') => $cookie,
                empty($_SESSION) => null,
                isset($received[$name]) => SpareCookie::of($cookie, $received[$name]),
                default => $cookie,
            };
        });
    }

    private static function isOpen(): bool
    {
        return extension_loaded('session') && session_status() === PHP_SESSION_ACTIVE;
    }

    private static function id(): string
    {
        return extension_loaded('session') ? (string) session_id() : '';
    }
}
