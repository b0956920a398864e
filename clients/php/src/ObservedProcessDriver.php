<?php

declare(strict_types=1);

namespace Tidings\Laravel;

use Closure;
use Illuminate\Concurrency\ProcessDriver;
use Illuminate\Support\Defer\DeferredCallback;
use Tidings\Laravel\Recording\Visit;
use Tidings\ReadOnly\Barrier;
use Tidings\Recording\Outcome;

/** The driver of `Concurrency::run`, whose tasks run their statements in other processes. */
final class ObservedProcessDriver extends ProcessDriver
{
    public function run(Closure|array $tasks, mixed ...$options): array
    {
        Barrier::checkEffect('worker');
        Visit::current()?->gaps->noteMissing('Concurrency::run() uses other processes');
        Outcome::$current?->noteUncertain();
        return parent::run($tasks, ...$options);
    }

    public function defer(Closure|array $tasks): DeferredCallback
    {
        Barrier::checkEffect('worker');
        return parent::defer($tasks);
    }
}
