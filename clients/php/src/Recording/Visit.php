<?php

declare(strict_types=1);

namespace Tidings\Laravel\Recording;

use Closure;
use Illuminate\Container\Container;
use Illuminate\Http\Request;
use Throwable;
use Tidings\Laravel\Reload;
use Tidings\Laravel\Tidings;

/**
 * One GET request, from its start to its recording.
 *
 * Whether a response is a live page is known only when `@tidingsScript` is rendered, but its
 * recording must start before the first statement. So a recording starts unless the route's
 * responses have so far lacked the tag. If that guess is wrong, the page gets the placeholder, and
 * refetches.
 *
 * The current visit is kept in the container, which Octane discards after each request.
 */
final class Visit
{
    // Bounds how long a page stays stale if one of its statements could not be sent.
    private const INCOMPLETE_MAX_AGE_S = 60;

    public bool $hasTag = false;
    public bool $hasWritten = false;
    public readonly Statements $statements;

    private readonly bool $isRequested;
    private ?string $route = null;
    private bool $isDecided = false;
    private ?string $routeAtStart = null;
    private ?string $id = null;
    /** @var list<string> */
    private array $tables = [];
    private ?int $maxAgeS = null;

    private function __construct(public readonly Request $request, private readonly Store $store)
    {
        $this->statements = new Statements();
        $this->isRequested = Tidings::isRefetch($request)
            || $request->headers->get('Tidings-Record') === '1';
    }

    public static function current(): ?self
    {
        $app = Container::getInstance();
        return $app->bound(self::class) ? $app->make(self::class) : null;
    }

    /** Makes this request the current one. Returns null unless it is a GET. */
    public static function begin(Request $request): ?self
    {
        if (self::current()?->request !== $request) {
            app()->forgetInstance(self::class);
            if ($request->getRealMethod() === 'GET') {
                Reload::mark($request);
                app()->instance(self::class, new self($request, app(Store::class)));
            }
        }
        return self::current();
    }

    /** True if a successful response names a recording. */
    public function isLive(): bool
    {
        return $this->hasTag || $this->isRequested;
    }

    public function isHtmx(): bool
    {
        return $this->request->headers->has('HX-Request');
    }

    public function id(): string
    {
        return $this->id ?? Recorder::PLACEHOLDER;
    }

    /** Starts before the controller reads a cache, or begins a transaction. */
    public function noteRoute(string $pattern): void
    {
        $this->route ??= mb_substr('/' . ltrim($pattern, '/'), 0, 200);
        $this->start();
    }

    /** Starts the recording on its first call, if at all. True if statements are wanted. */
    public function start(): bool
    {
        if (!$this->isDecided) {
            $this->isDecided = true;
            $this->routeAtStart = $this->route;
            if ($this->isLive() || $this->store->get("page $this->route") !== false) {
                $this->guarded(function (): void {
                    $this->id = app(Recorder::class)->start($this->route);
                });
            }
        }
        return $this->id() !== Recorder::PLACEHOLDER;
    }

    /** @param list<string> $tables */
    public function follow(array $tables, ?int $maxAgeS): void
    {
        $this->tables = array_values(array_unique([...$this->tables, ...$tables]));
        $this->maxAgeS = min($this->maxAgeS ?? $maxAgeS, $maxAgeS ?? $this->maxAgeS);
    }

    /** Ends the request, once its response is sent. */
    public function finish(bool $isSuccessful): void
    {
        app()->forgetInstance(self::class);
        $this->guarded(function () use ($isSuccessful): void {
            if ($isSuccessful && $this->isDecided) {
                $this->rememberRoute();
            }
            if ($this->id === Recorder::PLACEHOLDER) {
                app(Recorder::class)->probe();
            } elseif ($this->id !== null && $isSuccessful && $this->isLive()) {
                app(Recorder::class)->finish($this->id, $this->route, $this->body());
            }
        });
    }

    private function guarded(Closure $work): void
    {
        try {
            $work();
        } catch (Throwable $error) {
            // Its message could quote a parameter.
            $this->store->warnOnce('a request was not recorded because of ' . $error::class);
        }
    }

    /** Once a route has rendered the tag, it stays a page. */
    private function rememberRoute(): void
    {
        if ($this->isRequested && !$this->hasTag) {
            return;
        }
        $key = "page $this->routeAtStart";
        $wasPage = $this->store->get($key);
        if ($wasPage === null || ($this->hasTag && !$wasPage)) {
            $this->store->put($key, $this->hasTag);
        }
    }

    private function body(): string
    {
        $this->statements->addFailedAttempts();
        if (!$this->statements->isComplete) {
            $this->follow([], self::INCOMPLETE_MAX_AGE_S);
            $this->store->warnOnce(sprintf(
                'some statements of %s cannot be recorded, so its pages also refetch every %d s; '
                . 'name their tables with Tidings::follow()',
                $this->route ?? 'a request',
                self::INCOMPLETE_MAX_AGE_S,
            ));
        }
        $now = microtime(true);
        $durationS = $now - (float) $this->request->server('REQUEST_TIME_FLOAT', $now);
        return $this->statements->encode(array_filter([
            'name' => $this->route,
            'duration_ms' => max(1, (int) round($durationS * 1000)),
            'tables' => $this->tables,
            'max_age_s' => $this->maxAgeS,
        ]));
    }
}
