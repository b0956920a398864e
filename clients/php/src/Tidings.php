<?php

declare(strict_types=1);

namespace Tidings\Laravel;

use Illuminate\Database\Eloquent\Model;
use Illuminate\Foundation\Vite;
use Illuminate\Http\Request;
use Illuminate\Support\HtmlString;
use PDO;
use Tidings\Laravel\Database\Sessions;
use Tidings\Laravel\Recording\Visit;
use Tidings\Live;
use Tidings\Recording\Outcome;

/** What an application can call. */
final class Tidings
{
    /** True if no person asked for this request, so that it should not count as a visit. */
    public static function isRefetch(?Request $request = null): bool
    {
        $request ??= request();
        return $request->headers->get('Tidings-Refetch') === '1'
            && !$request->attributes->has(Routes::IS_IGNORED)
            && Routes::isListedRead($request);
    }

    /**
     * Call it when your cache of pages or fragments has an entry for this request.
     *
     * True if Tidings permits this refetch to render afresh. Otherwise the call counts as a hit,
     * and the page refetches later.
     */
    public static function shouldBypassCache(): bool
    {
        return Visit::current()?->bypassesCache() ?? false;
    }

    /**
     * Makes the current page refetch after any write to these tables, and at this age.
     *
     * It is for what the recorder cannot see, such as raw PDO, another service or the time.
     *
     * @param string|list<string> $tables The names of tables or of model classes.
     */
    public static function follow(string|array $tables = [], ?int $maxAgeS = null): void
    {
        Live::follow(array_map(self::tableName(...), (array) $tables), $maxAgeS);
    }

    /**
     * Adds a statement that has bypassed Laravel's connections, as one on `getPdo()` does.
     *
     * It counts as one of the default connection. `$rows` is the count of a write.
     */
    public static function record(string $sql, array $params = [], ?int $rows = null): void
    {
        $visit = Visit::active();
        if ($visit === null && Outcome::$current === null) {
            return;
        }
        $connection = app('db')->connection();
        if ($visit !== null && $connection->getRawPdo() instanceof PDO) {
            $description = Visit::observe(static fn (): ?array
                => app(Sessions::class)->describeAfterStatement($connection));
            $visit->ownLayer->connection = ($description ?? []) + $visit->ownLayer->connection;
        }
        Live::record($sql, $params, $rows, $connection->getDriverName());
    }

    /** Returns the HTML of `@tidingsScript`, which is empty unless the page can be live. */
    public static function script(?string $nonce = null): HtmlString
    {
        $visit = Visit::current();
        if ($visit === null) {
            return new HtmlString('');
        }
        $visit->hasTag = true;
        $visit->start();
        $nonce ??= app()->resolved(Vite::class) ? app(Vite::class)->cspNonce() : null;
        $visit->tagNonce = $nonce;
        $request = $visit->request;
        return new HtmlString(
            Script::tag($visit->id(), $request->getBaseUrl(), $nonce, User::digest($request)),
        );
    }

    private static function tableName(string $name): string
    {
        if (!is_subclass_of($name, Model::class)) {
            return $name;
        }
        $model = new $name();
        return $model->getConnection()->getTablePrefix() . $model->getTable();
    }
}
