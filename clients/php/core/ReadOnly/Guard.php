<?php

declare(strict_types=1);

namespace Tidings\ReadOnly;

use Closure;
use Throwable;

/** The effects of one request, and whether it has been stopped. */
final class Guard
{
    public Allowance $allowance;
    /** True once a write has been prevented, or a rotated token has been put back. */
    public bool $isStopped = false;
    /** @var array<string, true> */
    public array $effects = [];

    /** @param bool $isActive True if the request is read-only. */
    public function __construct(
        public readonly bool $isActive,
        private readonly bool $isLookup = false,
    ) {
        $this->allowance = new Allowance([]);
    }

    /** @param array $members From `Recorder::start`. */
    public function allow(array $members): void
    {
        // If recordings are off, the owner cannot list anything, and logins must keep working.
        $isUnlimited = $this->isLookup && !empty($members['isOff']);
        $everything = ['allow_writes' => [['*', '*', '*']]];
        $this->allowance = new Allowance($isUnlimited ? $everything : $members);
    }

    /** Runs the application's code, and drops its exception if the request has been stopped. */
    public function contain(Closure $work): void
    {
        try {
            $work();
        } catch (Throwable $error) {
            if (!$this->isStopped) {
                throw $error;
            }
        }
    }
}
