<?php

declare(strict_types=1);

namespace Tidings\Laravel;

use Closure;
use Illuminate\Container\Container;
use Illuminate\Http\Request;
use Illuminate\Session\Middleware\StartSession;
use Illuminate\Session\NullSessionHandler;
use Illuminate\Session\Store;
use SessionHandlerInterface;
use Symfony\Component\HttpFoundation\Response;

/**
 * Wraps `StartSession`, or the application's subclass of it, during a refetch.
 *
 * The session is read as usual, but nothing is saved, so its expiry, flash data and previous URL
 * stay as they are. A refetch can overlap a sign-in, so it must not send the old cookie either.
 */
final class ReadOnlySession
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
        $disarm = static function (Request $request) use ($next, &$session, &$handler): mixed {
            if (self::appliesTo($request)) {
                $session = $request->session();
                $handler = $session->getHandler();
                self::setHandler($session, new NullSessionHandler());
                // Pending flash data is for the next page that the user opens.
                $session->ageFlashData();
            }
            return $next($request);
        };
        try {
            $response = $this->middleware->handle($request, $disarm, ...$parameters);
        } finally {
            // Under Octane, the next request gets the same object.
            if ($session !== null) {
                self::setHandler($session, $handler);
            }
        }
        if ($session !== null && $response instanceof Response) {
            self::removeCookies($response, [$session->getName(), 'XSRF-TOKEN']);
        }
        return $response;
    }

    /** A reload must save a new session, or the CSRF token of its forms would be refused. */
    private static function appliesTo(Request $request): bool
    {
        if (!$request->hasSession() || !$request->session() instanceof Store) {
            return false;
        }
        $session = $request->session();
        return !$request->attributes->has(Reload::ATTRIBUTE)
            || $session->getHandler()->read($session->getId());
    }

    /** Laravel 8 lacks `Store::setHandler`. */
    private static function setHandler(Store $session, SessionHandlerInterface $handler): void
    {
        (function () use ($handler): void {
            $this->handler = $handler;
        })->call($session);
    }

    /** @param list<string> $names */
    private static function removeCookies(Response $response, array $names): void
    {
        $headers = $response->headers;
        foreach ($headers->getCookies() as $cookie) {
            $name = $cookie->getName();
            if (in_array($name, $names, true)) {
                $headers->removeCookie($name, $cookie->getPath(), $cookie->getDomain());
            }
        }
    }
}
