<?php

declare(strict_types=1);

namespace Tidings\Http;

use Tidings\Recording\Store;

// phpcs:disable PSR1.Methods.CamelCapsMethodName

/**
 * Logs that a script has ended before its recording was sent.
 *
 * After `exit` in a destructor, PHP runs no further one, but it still closes streams. Extensions
 * and autoloaders have shut down by then, so it is too late to send the recording.
 */
final class ExitWarning
{
    private const PROTOCOL = 'tidings-exit';

    /** PHP sets it. */
    public mixed $context = null;

    private static mixed $stream = null;
    private static ?Store $store = null;

    public static function arm(): void
    {
        self::$store = Store::temporary();
        if (self::$stream === null && stream_wrapper_register(self::PROTOCOL, self::class)) {
            self::$stream = fopen(self::PROTOCOL . '://', 'r');
        }
    }

    public static function disarm(): void
    {
        self::$store = null;
    }

    public function stream_open(): bool
    {
        return true;
    }

    public function stream_close(): void
    {
        self::$store?->warnOnce(
            'exit or an error in a destructor or shutdown function kept a recording from being '
            . 'sent, so its page keeps refetching; let that code return',
        );
    }
}
