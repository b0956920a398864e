<?php

declare(strict_types=1);

namespace Tidings\Laravel\Recording;

use Illuminate\Container\Container;
use Illuminate\Http\Request;
use Symfony\Component\HttpFoundation\Response;
use Tidings\Http\Html;
use Tidings\Http\Shutdown;
use Tidings\Laravel\Database\Listener;
use Tidings\Laravel\ReadOnly\Containment;
use Tidings\Laravel\Reload;
use Tidings\Laravel\RouteKind;
use Tidings\Laravel\Routes;
use Tidings\Laravel\Settings;
use Tidings\Laravel\Tidings;
use Tidings\ReadOnly\Guard;
use Tidings\ReadOnly\Stopped;
use Tidings\Recording\Recorder;
use Tidings\Recording\Recording;
use Tidings\Recording\Store;

/**
 * One read, from its start to its recording.
 *
 * Whether a response is a live page is known only when `@tidingsScript` is rendered, but its
 * recording must start before the first statement. So a recording starts unless the route's
 * responses have so far lacked the tag. If that guess is wrong, the page gets the placeholder, and
 * refetches.
 *
 * A read-only request that is not recorded has a visit too, which is sent only if it is stopped.
 * The current visit is kept in the container, which Octane discards after each request.
 */
final class Visit extends Recording
{
    private const FINISH = [self::class, 'finish'];

    public readonly Containment $containment;

    private readonly Routes $routes;
    private readonly bool $isRequested;
    private ?string $route = null;
    private bool $isDecided = false;
    private ?string $routeAtStart = null;
    private bool $isDocument = false;
    private bool $awaitsWrites = false;
    private bool $hasLiveResponse = false;

    private function __construct(
        public readonly Request $request,
        Store $store,
        private readonly bool $isRecorded,
    ) {
        $isReadOnly = Routes::isReadOnly($request) && Settings::isEnabled();
        $guard = new Guard($isReadOnly, Routes::isLookup($request));
        $isGet = $request->getRealMethod() === 'GET';
        parent::__construct($store, new Gaps(), $guard, Tidings::isRefetch($request), $isGet);
        $this->containment = new Containment($this);
        $this->routes = new Routes($store);
        $this->isRequested = $this->isRefetch || $request->headers->get('Tidings-Record') === '1';
    }

    public static function current(): ?self
    {
        $visit = self::latest();
        return $visit?->isRecorded && $visit->sentAs === null ? $visit : null;
    }

    /** Unlike `current`, this also returns a visit that is not recorded, or has been sent. */
    public static function latest(): ?self
    {
        $app = Container::getInstance();
        return $app->bound(self::class) ? $app->make(self::class) : null;
    }

    /** True if the script goes on to serve further requests. */
    public static function isInWorker(): bool
    {
        return app()->runningInConsole()
            || isset($_SERVER['LARAVEL_OCTANE'])
            || isset($_SERVER['FRANKENPHP_WORKER']);
    }

    /** Makes this request the current one. Returns null unless it is a read of a listed route. */
    public static function begin(Request $request): ?self
    {
        $latest = self::latest();
        if ($latest?->request !== $request || $latest->sentAs !== null) {
            $latest?->containment->restore();
            app()->forgetInstance(self::class);
            $isRecorded = Routes::isListedRead($request);
            if ($isRecorded) {
                Reload::mark($request);
            }
            if ($isRecorded || Routes::isReadOnly($request)) {
                app()->instance(self::class, new self($request, app(Store::class), $isRecorded));
            }
        }
        return self::current();
    }

    /** True if a successful response names a recording. */
    public function isLive(): bool
    {
        return $this->hasTag || ($this->isRequested && !$this->isDocument);
    }

    /** Takes a hit in a page or fragment cache. True if the entry must be ignored. */
    public function bypassesCache(): bool
    {
        $this->start();
        $canBeLive = $this->request->headers->has('Tidings-Record')
            || $this->routes->kind($this->route) !== RouteKind::Data;
        if ($this->hasPermit && $canBeLive && Tidings::isRefetch($this->request)) {
            return true;
        }
        // After hits, the server signals again, which is futile if no permit would be used.
        if ($this->isRefetch && !$canBeLive) {
            $cause = 'a cache served a refetch without Tidings-Record';
            $this->gaps->noteMissing($cause, 'update the client');
        } else {
            $this->gaps->cacheHits++;
        }
        return false;
    }

    public function noteResponse(Response $response): void
    {
        $this->isDocument = !$this->hasTag && !$this->isFragment()
            && Html::isPlainDocument((string) $response->getContent());
        if ($this->isDocument && $this->isRequested && !$this->isRefetch) {
            $this->store->warnOnce(
                'a request with Tidings-Record was not recorded, because its HTML document lacks '
                . 'the tag; if it should be live, add the tag or <meta name="tidings-recording">',
            );
        }
    }

    public function isHtmx(): bool
    {
        return $this->request->headers->has('HX-Request');
    }

    /** Starts before the controller reads a cache, or begins a transaction. */
    public function noteRoute(string $pattern): void
    {
        $this->route ??= mb_substr('/' . ltrim($pattern, '/'), 0, 200);
        $isWholeRefetch = $this->isRefetch && !$this->isFragment();
        if ($isWholeRefetch && $this->routes->kind($this->route) === RouteKind::Document) {
            $this->request->attributes->set(Routes::IS_IGNORED, true);
        }
        $this->start();
    }

    /** Starts the recording on its first call, if at all. True if statements are wanted. */
    public function start(): bool
    {
        if ($this->isRecorded) {
            $this->decide();
        }
        return $this->isRecorded && $this->id() !== Recorder::PLACEHOLDER;
    }

    public function askForAllowance(): void
    {
        $this->decide();
    }

    /** Terminable middleware, and jobs that follow the response, can still write. */
    public function noteEndOfResponse(bool $isSuccessful): void
    {
        $this->hasLiveResponse = $isSuccessful && $this->isRecorded && $this->isLive();
        $this->guarded(function () use ($isSuccessful): void {
            if ($isSuccessful && $this->isRecorded && $this->isDecided) {
                $this->rememberRoute();
            }
            if ($this->id === Recorder::PLACEHOLDER) {
                app(Recorder::class)->probe();
            }
            if ($this->guard->isActive) {
                Containment::containCallbacks(self::FINISH);
            }
            if ($this->guard->isActive || $this->isWanted()) {
                $this->awaitWrites();
            }
        });
        if (!$this->awaitsWrites) {
            app()->forgetInstance(self::class);
        }
    }

    /** Sends the current recording, after the last code of its request. */
    public static function finish(): void
    {
        $visit = self::latest();
        if (!$visit?->awaitsWrites || (self::isInWorker() && $visit->yieldsToLaterCallbacks())) {
            return;
        }
        $visit->awaitsWrites = false;
        app()->forgetInstance(self::class);
        $visit->containment->replaceUnsentResponse();
        if ($visit->isWanted()) {
            $visit->guarded($visit->send(...));
        }
        // A worker goes on to other work, but a script stays read-only until it ends.
        if (self::isInWorker()) {
            $visit->containment->restore();
        } else {
            app()->instance(self::class, $visit);
        }
    }

    protected function prepareForStop(Stopped $stopped): void
    {
        $this->containment->silenceHandler();
        if (!self::isInWorker()) {
            // The exception can keep the kernel from terminating.
            $this->awaitWrites();
            Shutdown::silence($stopped, self::finish(...));
        }
    }

    private function decide(): void
    {
        if ($this->isDecided) {
            return;
        }
        $this->isDecided = true;
        $this->routeAtStart = $this->route;
        $isPage = ($this->routes->kind($this->route) ?? RouteKind::Page) === RouteKind::Page;
        if (Settings::isEnabled() && ($this->guard->isActive || $this->isLive() || $isPage)) {
            $replaced = $this->request->headers->get('Tidings-Record');
            $this->guarded(fn () => $this->post(app(Recorder::class), $this->route, $replaced));
        }
    }

    /** True if its PUT is still due. */
    private function isWanted(): bool
    {
        return $this->id() !== Recorder::PLACEHOLDER
            && $this->sentAs === null
            && ($this->hasLiveResponse || $this->guard->isStopped);
    }

    private function awaitWrites(): void
    {
        if ($this->awaitsWrites) {
            return;
        }
        $this->awaitsWrites = true;
        $this->statements->addFailedAttempts();
        $this->statements->takesReads = false;
        $finish = self::FINISH;
        if (!self::isInWorker()) {
            Shutdown::last($finish(...));
            return;
        }
        // A worker's application can keep these callbacks, so ours moves to the end.
        (function () use ($finish): void {
            $isOther = static fn (mixed $callback): bool => $callback !== $finish;
            $others = array_filter($this->terminatingCallbacks, $isOther);
            $this->terminatingCallbacks = [...$others, $finish];
        })->call(app());
    }

    /** A terminating callback can add another. If one has, ours is added again after it. */
    private function yieldsToLaterCallbacks(): bool
    {
        $last = (fn (): mixed => end($this->terminatingCallbacks))->call(app());
        if ($last === self::FINISH) {
            return false;
        }
        if ($this->guard->isActive) {
            Containment::containCallbacks(self::FINISH);
        }
        app()->terminating(self::FINISH);
        return true;
    }

    private function send(): void
    {
        $this->noteMissingEvents();
        $startedAt = (float) $this->request->server('REQUEST_TIME_FLOAT', microtime(true));
        $body = $this->body($this->route, $startedAt);
        app(Recorder::class)->finish($this->id, $this->route, $body);
    }

    /** htmx and Turbo can take a fragment from a whole document. */
    private function isFragment(): bool
    {
        return $this->isHtmx() || $this->request->headers->has('Turbo-Frame');
    }

    private function rememberRoute(): void
    {
        $kind = $this->isDocument ? RouteKind::Document : RouteKind::Data;
        foreach (array_unique([$this->routeAtStart, $this->route]) as $route) {
            $this->routes->learn($route, $this->hasTag ? RouteKind::Page : $kind);
        }
    }

    /** The recorder sees statements and cache hits only through Laravel's events. */
    private function noteMissingEvents(): void
    {
        if (Listener::hasSilentConnection()) {
            $this->gaps->noteLost('a connection sends no QueryExecuted events');
        }
        $setting = 'cache.stores.' . config('cache.default') . '.events';
        if (config($setting) === false) {
            $this->gaps->noteMissing('the cache reports no hits', "set $setting to true");
        }
    }
}
