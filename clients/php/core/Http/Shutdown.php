<?php

declare(strict_types=1);

namespace Tidings\Http;

use Closure;
use Tidings\ReadOnly\Stopped;

/**
 * Runs code after the application's shutdown functions and destructors, which can still read,
 * print or set cookies.
 *
 * PHP destroys the remaining objects in the order of their handles, and reuses none meanwhile. So
 * an object that a destructor creates is among the last.
 */
final class Shutdown
{
    /** @var list<self> */
    private static array $pending = [];

    private function __construct(private readonly Closure $work)
    {
    }

    /** It also runs after `exit` and after a fatal error. */
    public static function last(Closure $work): void
    {
        ExitWarning::arm();
        $finish = static function () use ($work): void {
            ExitWarning::disarm();
            $work();
        };
        $defer = static fn (Closure $next): self => self::$pending[] = new self($next);
        // A fatal error cancels the destructors of the objects that exist by then.
        register_shutdown_function($defer, static fn (): self => $defer($finish));
    }

    /**
     * Lets this exception end the script without a trace, unless the application catches it.
     *
     * @param Closure(): void $finish What was passed to `last`.
     */
    public static function silence(Stopped $stopped, Closure $finish): void
    {
        set_exception_handler(static fn () => null);
        // There it can be a fatal error, after which PHP runs no handler and no destructor.
        if ($stopped->isAfterScript()) {
            error_reporting(0);
            ExitWarning::disarm();
            $finish();
        }
    }

    /** Ends the response, as far as the web server allows that before the script ends. */
    public static function finishResponse(): void
    {
        foreach (['fastcgi_finish_request', 'litespeed_finish_request'] as $finish) {
            if (function_exists($finish)) {
                $finish();
                return;
            }
        }
        flush();
    }

    /** @param Closure(): bool $end `ob_end_flush` or `ob_end_clean` */
    public static function endBuffers(Closure $end): void
    {
        // Flushing a buffer can start the compression in the next, which is then not removable.
        while ($buffer = ob_get_status()) {
            if (!($buffer['flags'] & PHP_OUTPUT_HANDLER_REMOVABLE) || !$end()) {
                return;
            }
        }
    }

    public function __destruct()
    {
        ($this->work)();
    }
}
