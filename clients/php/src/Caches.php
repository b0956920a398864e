<?php

declare(strict_types=1);

namespace Tidings\Laravel;

use DateInterval;
use DateTimeInterface;
use Illuminate\Cache\Events\CacheHit;
use Illuminate\Cache\RateLimiter;
use Illuminate\Cache\Repository;
use Tidings\Laravel\Recording\Gaps;
use Tidings\Laravel\Recording\Visit;

/**
 * Separates cached results, which hide statements, from sessions, counters and locks.
 *
 * Laravel's events name neither the cache's method nor the TTL, so both come from the call stack.
 */
final class Caches
{
    // The deepest call, of `Cache::memo()->flexible()` on a failover store, has fewer frames.
    private const FRAMES_MAX = 32;
    private const COMPUTING_METHODS = ['flexible', 'remember', 'rememberWithWarmth'];

    public static function onHit(CacheHit $event): void
    {
        $visit = Visit::current();
        if (!$visit?->start()) {
            return;
        }
        foreach (debug_backtrace(0, self::FRAMES_MAX) as $frame) {
            $computes = in_array($frame['function'], self::COMPUTING_METHODS, true)
                && is_a($frame['class'] ?? '', Repository::class, true);
            [$key, $ttl] = $computes ? $frame['args'] : [null, null];
            // A key can be an enum. With another key, the frame is computing after a miss.
            if ($ttl !== null && ($key->value ?? $key->name ?? $key) == $event->key) {
                $visit->gaps->noteCachedValue(self::seconds(is_array($ttl) ? $ttl[0] : $ttl));
                return;
            }
        }
    }

    /** True while the rate limiter reads a counter, which each of the user's requests changes. */
    public static function isRateLimiting(string $query): bool
    {
        if (!preg_match('/ where "key" (?:=|in) /', $query)) {
            return false;
        }
        foreach (debug_backtrace(DEBUG_BACKTRACE_IGNORE_ARGS, self::FRAMES_MAX) as $frame) {
            // `attempt` runs the application's code.
            if (($frame['class'] ?? '') === RateLimiter::class) {
                return $frame['function'] !== 'attempt';
            }
        }
        return false;
    }

    /** A closure is not called, because it can have side effects. */
    private static function seconds(mixed $ttl): int
    {
        $ttl = $ttl instanceof DateInterval ? now()->add($ttl) : $ttl;
        return match (true) {
            $ttl instanceof DateTimeInterface => $ttl->getTimestamp() - now()->getTimestamp(),
            is_numeric($ttl) => (int) $ttl,
            default => Gaps::MAX_AGE_S,
        };
    }
}
