<?php

declare(strict_types=1);

namespace Tidings;

/** The lists that all recorders share. `clients/recorder-rules.json` explains each. */
final class Rules
{
    /** @var array<string, string>|null */
    private static ?array $sources = null;

    public static function pattern(string $name): string
    {
        self::$sources ??= json_decode(file_get_contents(__DIR__ . '/rules.json'), true);
        return '~' . self::$sources[$name] . '~i';
    }

    public static function matches(string $name, string $text): bool
    {
        return preg_match(self::pattern($name), $text) === 1;
    }
}
