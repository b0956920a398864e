<?php

declare(strict_types=1);

namespace Tidings\Laravel\ReadOnly;

use Closure;
use Illuminate\Contracts\Debug\ExceptionHandler;
use Symfony\Component\HttpFoundation\Response;
use Throwable;

/**
 * Replaces the exception handler for the rest of a stopped request. A list of exceptions to ignore
 * would not suffice, since views and packages wrap `Stopped` in their own.
 */
final class SilentHandler implements ExceptionHandler
{
    /** @param Closure(): Response $respond */
    public function __construct(
        private readonly ExceptionHandler $original,
        private readonly Closure $respond,
    ) {
    }

    public function report(Throwable $e): void
    {
    }

    public function shouldReport(Throwable $e): bool
    {
        return false;
    }

    public function render($request, Throwable $e): Response
    {
        return ($this->respond)();
    }

    public function renderForConsole($output, Throwable $e): void
    {
    }

    /** Passes on the methods that configure a handler. */
    public function __call(string $method, array $arguments): mixed
    {
        return $this->original->$method(...$arguments);
    }
}
