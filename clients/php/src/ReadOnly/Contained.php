<?php

declare(strict_types=1);

namespace Tidings\Laravel\ReadOnly;

use Closure;
use Tidings\Laravel\Recording\Visit;

/** A terminating callback or a terminable middleware, whose stop does not end the others. */
final class Contained
{
    public function __construct(private readonly mixed $inner)
    {
    }

    public function __invoke(): void
    {
        self::run(fn (): mixed => app()->call($this->inner));
    }

    public function terminate(mixed $request, mixed $response): void
    {
        self::run(fn (): mixed => $this->inner->terminate($request, $response));
    }

    /** A worker can keep a callback for later requests. */
    private static function run(Closure $work): void
    {
        $guard = Visit::latest()?->guard;
        $guard === null ? $work() : $guard->contain($work);
    }
}
