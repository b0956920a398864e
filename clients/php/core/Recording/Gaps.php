<?php

declare(strict_types=1);

namespace Tidings\Recording;

/** What a response depends on besides its recorded statements. */
class Gaps
{
    /** Bounds how long a page stays stale if something that it read is not followed. */
    public const MAX_AGE_S = 60;

    protected const FOLLOW = 'Tidings\Live::follow()';

    // The server's limits.
    private const WARNINGS_MAX = 20;
    private const WARNING_BYTES_MAX = 300;

    /** Those of the application's own page and fragment caches. */
    public int $cacheHits = 0;

    /** @var list<string> */
    private array $tables = [];
    private bool $hasUnknownWrites = false;
    private ?int $maxAgeS = null;
    private ?int $cacheExpiresS = null;
    /** @var array<string, bool> Each warning, and whether the application's log gets it too. */
    private array $warnings = [];

    /** @param list<string> $tables */
    public function follow(array $tables, ?int $maxAgeS): void
    {
        $this->tables = array_values(array_unique([...$this->tables, ...$tables]));
        $this->maxAgeS = min($this->maxAgeS ?? $maxAgeS, $maxAgeS ?? $this->maxAgeS);
    }

    /** @param string $cause Completes "because". */
    public function noteMissing(string $cause, ?string $fix = null): void
    {
        $fix ??= 'name their tables with ' . static::FOLLOW;
        $this->follow([], self::MAX_AGE_S);
        $effect = 'the page also refetches every ' . self::MAX_AGE_S . ' s';
        $this->warn("statements can be missing because $cause, so $effect; $fix");
    }

    /** Like `noteMissing`, for statements that may have written. */
    public function noteLost(string $cause, ?string $fix = null): void
    {
        $this->hasUnknownWrites = true;
        $this->noteMissing($cause, $fix);
    }

    /** @param string $warning Has the form `cause; fix`. */
    public function warn(string $warning): void
    {
        $this->warnings[$warning] = true;
    }

    public function noteCachedValue(int $ttlS): void
    {
        $this->cacheExpiresS = max(1, min($ttlS, $this->cacheExpiresS ?? $ttlS));
        $warning = 'a value came from the cache, so the page shows its changes only after the '
            . 'entry expires; read it without the cache to have them at once';
        $this->warnings[$warning] = false;
    }

    /** Logs what is missing, and returns members of the PUT. */
    public function report(Store $store, string $route): array
    {
        foreach (array_keys(array_filter($this->warnings)) as $warning) {
            $store->warnOnce("in $route, $warning");
        }
        return [
            'tables' => $this->tables,
            'max_age_s' => $this->maxAgeS,
            'cache_expires_s' => $this->cacheExpiresS,
            'cache_hits' => $this->cacheHits,
            'unknown_writes' => $this->hasUnknownWrites,
            'warnings' => array_map(
                static fn (string $text): string => substr($text, 0, self::WARNING_BYTES_MAX),
                array_slice(array_keys($this->warnings), 0, self::WARNINGS_MAX),
            ),
        ];
    }
}
