<?php

declare(strict_types=1);

namespace Tidings\Laravel;

/** The values of `config('tidings')`, with their defaults. */
final class Settings
{
    /** @return non-empty-list<string> The nodes of a cluster, or the only server. */
    public static function urls(): array
    {
        $urls = explode(',', config('tidings.url') ?: 'http://127.0.0.1:8080');
        return array_map(self::trimUrl(...), $urls);
    }

    public static function publicUrl(): string
    {
        return self::trimUrl(config('tidings.public_url') ?: self::urls()[0]);
    }

    /** @return list<string>|null The paths to record, or null for all. */
    public static function routes(): ?array
    {
        return self::paths('tidings.routes');
    }

    /** @return list<string> The paths whose POST can be recorded. */
    public static function postReads(): array
    {
        return self::paths('tidings.post_reads') ?? [];
    }

    public static function isEnabled(): bool
    {
        return !app()->runningUnitTests() || filled(config('tidings.url'));
    }

    public static function token(): string
    {
        return trim((string) config('tidings.token'));
    }

    public static function timeoutS(): float
    {
        $timeoutS = (float) config('tidings.timeout_s');
        return $timeoutS > 0 ? $timeoutS : 0.25;
    }

    /** @return list<string>|null */
    private static function paths(string $key): ?array
    {
        $paths = config($key);
        if (is_array($paths)) {
            return $paths;
        }
        return blank($paths) ? null : array_map(trim(...), explode(',', $paths));
    }

    private static function trimUrl(string $url): string
    {
        return rtrim(trim($url), '/');
    }
}
