<?php

declare(strict_types=1);

namespace Tidings\Recording;

use Closure;
use Throwable;
use Tidings\ReadOnly\Barrier;

/**
 * The little state that a host's PHP processes share, as one small file for each key.
 *
 * Under PHP-FPM nothing else outlives a request, and Laravel's cache is by default the very
 * database that is being recorded. Losing a value costs a call or a statement, but never a change.
 */
final class Store
{
    private const WARNING_INTERVAL_S = 3600;

    /** @param Closure(string, string): mixed $log Takes a level of PSR-3, and a message. */
    public function __construct(
        private readonly string $directory,
        private readonly Closure $log,
        private readonly int $directoryMode = 0777,
    ) {
    }

    /** Uses a private directory among the system's temporary files, and PHP's error log. */
    public static function temporary(): self
    {
        $user = function_exists('posix_geteuid') ? posix_geteuid() : PHP_SAPI;
        $directory = sys_get_temp_dir() . '/tidings-' . hash('xxh64', __DIR__ . $user);
        $log = static fn (string $level, string $message): bool => error_log($message);
        return new self($directory, $log, 0700);
    }

    /** Returns null if the key has no value. */
    public function get(string $key): mixed
    {
        $path = $this->path($key);
        return @is_file($path) ? json_decode((string) @file_get_contents($path), true) : null;
    }

    public function put(string $key, mixed $value): void
    {
        if (!@is_dir($this->directory)) {
            @mkdir($this->directory, $this->directoryMode, recursive: true);
        }
        // A reader must not see half of a value.
        $draft = $this->path(random_bytes(16));
        $isWritten = @file_put_contents($draft, json_encode($value, JSON_INVALID_UTF8_SUBSTITUTE));
        if (!$isWritten || !@rename($draft, $this->path($key))) {
            @unlink($draft);
        }
    }

    /** Logs a problem that would otherwise be logged for every request. */
    public function warnOnce(string $message): void
    {
        if (time() - ($this->get("warning $message") ?? 0) > self::WARNING_INTERVAL_S) {
            $this->put("warning $message", time());
            $this->log('warning', $message);
        }
    }

    public function log(string $level, string $message): void
    {
        try {
            Barrier::lifted(fn (): mixed => ($this->log)($level, "Tidings: $message"));
        } catch (Throwable) {
            // The application's log can be a table, and its transaction can have failed.
        }
    }

    private function path(string $key): string
    {
        return "$this->directory/tidings-" . hash('sha256', $key);
    }
}
