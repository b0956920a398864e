<?php

declare(strict_types=1);

namespace Tidings\Laravel;

use Closure;
use Illuminate\Http\Request;
use Illuminate\Routing\Events\RouteMatched;
use Illuminate\Support\Arr;
use Tidings\Laravel\Recording\Visit;

/** Separates a controller's writes from Laravel's routine ones. */
final class Writes
{
    /** True for a write to the session table or a cache table. */
    public static function isRoutine(string $query, string $tablePrefix): bool
    {
        $prefix = preg_quote($tablePrefix, '~');
        $target = "~^(?:insert [a-z ]*into|update|delete from) [\"`]$prefix(.+?)[\"`]~";
        if (!preg_match($target, $query, $match)) {
            return false;
        }
        $stores = config('cache.stores', []);
        $tables = [
            config('session.driver') === 'database' ? config('session.table') : null,
            'cache_locks',
            ...array_column($stores, 'table'),
            ...array_column($stores, 'lock_table'),
        ];
        return in_array($match[1], $tables, true);
    }

    /** Adds this class as the route's last middleware, which runs after the session has started. */
    public static function observeSession(RouteMatched $event): void
    {
        $route = $event->route;
        if (Visit::current()?->isHtmx() && !in_array(self::class, $route->middleware(), true)) {
            $route->middleware(self::class)->computedMiddleware = null;
        }
    }

    public function handle(Request $request, Closure $next): mixed
    {
        $visit = Visit::current();
        if (!$visit?->isHtmx() || !$request->hasSession()) {
            return $next($request);
        }
        $initial = self::snapshot($request);
        $response = $next($request);
        $visit->hasWritten = $visit->hasWritten || self::snapshot($request) !== $initial;
        return $response;
    }

    private static function snapshot(Request $request): string
    {
        $data = $request->session()->all();
        return serialize(Arr::except($data, ['_flash', ...Arr::flatten($data['_flash'] ?? [])]));
    }
}
