<?php

declare(strict_types=1);

namespace Tidings\Laravel\Session;

use Closure;
use Illuminate\Container\Container;
use Illuminate\Http\Request;
use Illuminate\Session\Middleware\StartSession;
use Illuminate\Session\NullSessionHandler;
use Illuminate\Session\Store;
use SessionHandlerInterface;
use Symfony\Component\HttpFoundation\Cookie;
use Symfony\Component\HttpFoundation\Response;
use Tidings\Laravel\Routes;
use Tidings\Laravel\Tidings;

/**
 * Wraps `StartSession`, or the application's subclass of it, during a refetch.
 *
 * The session is read as usual, but only `Snapshot` saves it, so its flash data and previous URL
 * stay as they are. A refetch can overlap a sign-in, so it must not send the old cookie either.
 */
final class RefetchSession
{
    private const IS_INSTALLED = 'tidings.intercepts_sessions';

    /** @var array<string, true>|null The classes that are wrapped, or null outside a refetch. */
    private static ?array $wrapped = null;

    private function __construct(private readonly StartSession $middleware)
    {
    }

    public static function during(Closure $refetch): mixed
    {
        // This callback slows every use of the container, so other requests do without it.
        if (!app()->bound(self::IS_INSTALLED)) {
            app()->instance(self::IS_INSTALLED, true);
            app()->beforeResolving(StartSession::class, self::intercept(...));
        }
        self::$wrapped = [];
        try {
            return $refetch();
        } finally {
            array_map(app()->forgetInstance(...), array_keys(self::$wrapped));
            self::$wrapped = null;
        }
    }

    /** Runs when the container is about to resolve a session middleware. */
    private static function intercept(string $class, array $parameters, Container $app): void
    {
        if (self::$wrapped !== null && !isset(self::$wrapped[$class])) {
            self::$wrapped[$class] = true;
            $app->instance($class, new self($app->make($class)));
        }
    }

    public function handle(Request $request, Closure $next, string ...$parameters): mixed
    {
        $session = null;
        $handler = null;
        $unsent = [];
        $inner = static function (Request $request) use ($next, &$session, &$handler, &$unsent) {
            if (!self::appliesTo($request)) {
                return $next($request);
            }
            $session = $request->session();
            $handler = $session->getHandler();
            $snapshot = new Snapshot($session);
            $response = $next($request);
            $unsent = $snapshot->saveChanges($request, (string) $response->getContent());
            self::setHandler($session, new NullSessionHandler());
            // `EncryptCookies` runs later, and makes every value differ.
            self::removeUnchangedCookies($request, $response);
            return $response;
        };
        try {
            $response = $this->middleware->handle($request, $inner, ...$parameters);
        } finally {
            // Under Octane, the next request gets the same object.
            if ($session !== null) {
                self::setHandler($session, $handler);
            }
        }
        if ($session !== null && $response instanceof Response) {
            self::removeCookies($response, static fn (Cookie $cookie): bool
                => in_array($cookie->getName(), $unsent, true));
        }
        return $response;
    }

    /** A cookie that is sent again unchanged would be renewed, and could overwrite a newer one. */
    public static function removeUnchangedCookies(Request $request, Response $response): void
    {
        $isUnchanged = static fn (Cookie $cookie): bool => !$cookie->isCleared()
            && $cookie->getValue() === ($request->cookies->all()[$cookie->getName()] ?? false);
        self::removeCookies($response, $isUnchanged);
        $queued = app()->resolved('cookie') ? cookie()->getQueuedCookies() : [];
        foreach (array_filter($queued, $isUnchanged) as $cookie) {
            cookie()->unqueue($cookie->getName(), $cookie->getPath());
        }
    }

    /** A refetch can be redirected to a login page that is not live. */
    private static function appliesTo(Request $request): bool
    {
        return (Tidings::isRefetch($request) || $request->attributes->has(Routes::IS_IGNORED))
            && $request->hasSession()
            && $request->session() instanceof Store;
    }

    /** Laravel 8 lacks `Store::setHandler`. */
    private static function setHandler(Store $session, SessionHandlerInterface $handler): void
    {
        (function () use ($handler): void {
            $this->handler = $handler;
        })->call($session);
    }

    /** @param Closure(Cookie): bool $isUnwanted */
    private static function removeCookies(Response $response, Closure $isUnwanted): void
    {
        $headers = $response->headers;
        foreach (array_filter($headers->getCookies(), $isUnwanted) as $cookie) {
            $headers->removeCookie($cookie->getName(), $cookie->getPath(), $cookie->getDomain());
        }
    }
}
