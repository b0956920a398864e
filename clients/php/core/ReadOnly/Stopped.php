<?php

declare(strict_types=1);

namespace Tidings\ReadOnly;

use Error;

/** Takes the place of a write. It is no `Exception`, which applications catch to log or recover. */
final class Stopped extends Error
{
    public function __construct()
    {
        parent::__construct('a refetch has attempted a write that `allow_writes` lacks');
    }

    /** True if PHP itself has called the code that throws it, as it does a shutdown function. */
    public function isAfterScript(): bool
    {
        $trace = $this->getTrace();
        return !isset(end($trace)['file']);
    }
}
