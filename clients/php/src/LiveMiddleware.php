<?php

declare(strict_types=1);

namespace Tidings\Laravel;

use Closure;
use Illuminate\Foundation\Http\Events\RequestHandled;
use Illuminate\Http\Request;
use Illuminate\Support\Facades\Event;
use Symfony\Component\HttpFoundation\Response;
use Tidings\Http\Csp;
use Tidings\Laravel\Database\Listener;
use Tidings\Laravel\Recording\Visit;
use Tidings\Laravel\Session\RefetchSession;
use Tidings\Laravel\Session\SpareCookie;
use Tidings\Recording\Outcome;
use Tidings\Recording\Recorder;
use Tidings\Recording\Store;

/** Names a read's recording in its response, and sends the recording after that. */
final class LiveMiddleware
{
    private const RESPONSE_HEADER = 'Tidings-Recording';
    // It needs no `Vary`, since it is true for every client that a cache gives it to.
    private const SKIPPED_HEADER = 'Tidings-Skipped';
    private const REQUEST_HEADERS = 'Tidings-Record, Tidings-Refetch';

    private static bool $isHandling = false;

    public function handle(Request $request, Closure $next): mixed
    {
        // The statements of a subrequest belong to the request that makes it.
        if (self::$isHandling) {
            return $next($request);
        }
        if (Script::isRequested($request)) {
            return Script::response($request);
        }
        foreach (Settings::current()->warnings as $warning) {
            app(Store::class)->warnOnce($warning);
        }
        SpareCookie::apply($request);
        $visit = Visit::begin($request);
        $outcome = Outcome::$current = Routes::reportsWrites($request) ? new Outcome() : null;
        self::$isHandling = true;
        try {
            $response = Tidings::isRefetch($request)
                ? self::handleRefetch($request, $next)
                : $next($request);
        } finally {
            self::$isHandling = false;
            Outcome::$current = null;
        }
        if ($response instanceof Response) {
            self::allowHeaders($request, $response);
            if ($outcome !== null && $response->isSuccessful()) {
                self::reportWrites($response, $outcome);
            }
            if ($visit !== null) {
                self::annotate($response, $visit);
            } elseif (Routes::asksForRecording($request)) {
                $response->headers->set(self::SKIPPED_HEADER, Routes::excludingSetting($request));
                self::append($response, 'Access-Control-Expose-Headers', self::SKIPPED_HEADER);
            }
            if (Tidings::isRefetch($request)) {
                RefetchSession::removeUnchangedCookies($request, $response);
                SpareCookie::substitute($request, $response);
                $response->headers->set('Cache-Control', 'no-store');
                $response->headers->remove('Expires');
            }
        }
        $latest = Visit::latest();
        $isGuarded = $latest?->guard->isActive && $response instanceof Response;
        return $isGuarded ? $latest->containment->guardResponse($response) : $response;
    }

    /** Runs once the response is sent, which includes a streamed body. */
    public function terminate(Request $request, mixed $response): void
    {
        $visit = Visit::latest();
        if ($visit?->request === $request) {
            $isSuccessful = $response instanceof Response && $response->isSuccessful();
            if ($isSuccessful && $visit->hasTag && $response->headers->has(Csp::HEADER)) {
                self::checkPolicy($response, $visit);
            }
            $visit->noteEndOfResponse($isSuccessful);
        }
    }

    /** Runs for each response of the kernel, even one that has not reached this middleware. */
    public static function markRefetch(RequestHandled $event): void
    {
        $request = $event->request;
        $isRefetch = Tidings::isRefetch($request) || $request->attributes->has(Routes::IS_IGNORED);
        if ($isRefetch && $event->response instanceof Response) {
            $event->response->headers->set('Tidings-Recorder', '1');
        }
    }

    private static function checkPolicy(Response $response, Visit $visit): void
    {
        $host = $visit->request->header('X-Forwarded-Host') ?? $visit->request->header('Host');
        $csp = new Csp(Settings::current()->browserUrl(), $host ?? '');
        $csp->check($response->headers->all(Csp::HEADER), $visit->tagNonce, app(Store::class));
    }

    private static function handleRefetch(Request $request, Closure $next): mixed
    {
        $request->headers->remove('If-None-Match');
        $request->headers->remove('If-Modified-Since');
        return RefetchSession::during(static fn (): mixed => $next($request));
    }

    private static function allowHeaders(Request $request, Response $response): void
    {
        $isPreflight = $request->getRealMethod() === 'OPTIONS';
        if ($isPreflight && $response->headers->has('Access-Control-Allow-Origin')) {
            self::append($response, 'Access-Control-Allow-Headers', self::REQUEST_HEADERS);
        }
    }

    private static function reportWrites(Response $response, Outcome $outcome): void
    {
        Outcome::$hasDriver = app()->resolved('db') && !Listener::hasSilentConnection();
        // A streamed response has no content yet.
        $isComplete = $response->getContent() !== false;
        $wrote = $outcome->header($isComplete, $response->headers->has(Outcome::HEADER));
        if ($wrote !== null) {
            $response->headers->set(Outcome::HEADER, $wrote);
            self::append($response, 'Access-Control-Expose-Headers', Outcome::HEADER);
        }
    }

    private static function annotate(Response $response, Visit $visit): void
    {
        if ($visit->isRefetch && $visit->rotatedHeader() !== '') {
            $response->headers->set('Tidings-Rotated', $visit->rotatedHeader());
        }
        if (!$response->isSuccessful()) {
            Script::removeTag($response);
            return;
        }
        Script::settleUser($visit->request, $response, isFromCache: !$visit->hasTag);
        $visit->noteResponse($response);
        if (!$visit->isLive()) {
            return;
        }
        $visit->start();
        $id = $visit->id();
        if (!$visit->hasTag && $visit->gaps->cacheHits === 0 && Script::containsTag($response)) {
            // The cache has hidden the statements, so this recording would never signal.
            $id = Recorder::PLACEHOLDER;
            app(Store::class)->warnOnce(
                'a cache responded to a refetch, so the page is not live; bypass the cache if '
                . 'Tidings::shouldBypassCache() is true',
            );
        }
        $response->headers->set(self::RESPONSE_HEADER, $id);
        // Without an ID, statements are not collected.
        $isHtmxGet = $visit->isHtmx() && $visit->isGet;
        if ($isHtmxGet && ($visit->hasWritten || $id === Recorder::PLACEHOLDER)) {
            $response->headers->set('Tidings-Wrote', '1');
        }
        self::append($response, 'Access-Control-Expose-Headers', self::RESPONSE_HEADER);
        self::append($response, 'Vary', self::REQUEST_HEADERS);
        if (PHP_SAPI === 'cli-server') {
            // This listener runs last. Others, such as Livewire's, still change the content.
            Event::listen(RequestHandled::class, self::declareLength(...));
        }
    }

    /** Without a length, a client of PHP's built-in server would wait for `terminate`. */
    private static function declareLength(RequestHandled $event): void
    {
        $content = $event->response->getContent();
        $buffers = ob_get_status(true);
        $filters = array_diff(array_column($buffers, 'name'), ['default output handler']);
        if (is_string($content) && $content !== '' && $filters === []) {
            $length = strlen($content) + array_sum(array_column($buffers, 'buffer_used'));
            $event->response->headers->set('Content-Length', (string) $length);
        }
    }

    private static function append(Response $response, string $header, string $value): void
    {
        $values = [...$response->headers->all($header), $value];
        $response->headers->set($header, implode(', ', array_filter($values)));
    }
}
