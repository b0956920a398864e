<?php

declare(strict_types=1);

namespace Tidings\Laravel\Session;

use Closure;
use Illuminate\Http\Request;
use Illuminate\Routing\Events\RouteMatched;
use Illuminate\Session\Middleware\StartSession;
use Illuminate\Support\Arr;
use Tidings\Laravel\Recording\Visit;
use Tidings\Session\Times;

/** A middleware that finds the values which a request replaces in its session. */
final class Watcher
{
    /** Puts it directly after `StartSession`, because other middleware can rotate a token. */
    public static function attach(RouteMatched $event): void
    {
        $route = $event->route;
        $visit = Visit::current();
        $isWanted = $visit?->start() || $visit?->isRefetch;
        if (!$isWanted || in_array(self::class, $route->middleware(), true)) {
            return;
        }
        foreach (app('router')->getMiddlewareGroups() as $name => $group) {
            app('router')->middlewareGroup($name, self::insertInto($group));
        }
        // The last is for a session that starts elsewhere. The router keeps only the first.
        $route->action['middleware'] = [...self::insertInto($route->middleware()), self::class];
        $route->computedMiddleware = null;
    }

    public function handle(Request $request, Closure $next): mixed
    {
        $visit = Visit::current();
        if ($visit === null || !$request->hasSession()) {
            return $next($request);
        }
        $loaded = self::copies($request);
        $session = $request->session();
        // A view can change an object in place.
        $kept = array_map(serialize(...), Arr::only($session->all(), $visit->keptKeys));
        $response = $next($request);
        $present = self::copies($request);
        $visit->sessionWrites += Times::replacedValues($loaded, $present);
        $visit->sessionAdditions = array_keys(array_diff_key($present, $loaded));
        $visit->noteKeptTokens();
        $undone = array_intersect_key($kept, $visit->undoneWrites);
        $session->put(array_map(unserialize(...), $undone));
        return $response;
    }

    private static function insertInto(array $middleware): array
    {
        $result = [];
        foreach ($middleware as $entry) {
            $result[] = $entry;
            $startsSession = is_a($entry, StartSession::class, true);
            if ($startsSession && !in_array(self::class, $middleware, true)) {
                $result[] = self::class;
            }
        }
        return $result;
    }

    private static function copies(Request $request): array
    {
        $data = $request->session()->all();
        return Times::copies(Arr::except($data, Arr::flatten($data['_flash'] ?? [])));
    }
}
