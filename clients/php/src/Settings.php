<?php

declare(strict_types=1);

namespace Tidings\Laravel;

/** Reads `config('tidings')`. */
final class Settings
{
    public static function current(): \Tidings\Settings
    {
        return new \Tidings\Settings((array) config('tidings'));
    }

    public static function isEnabled(): bool
    {
        return !app()->runningUnitTests() || filled(config('tidings.url'));
    }
}
