<?php

declare(strict_types=1);

namespace Tidings\Laravel;

use Illuminate\Http\Request;
use Tidings\Recording\Store;

/** Which routes can be live: those that are listed, and what their responses have shown so far. */
final class Routes
{
    /** The attribute of a request whose `Tidings-Refetch` has no effect. */
    public const IS_IGNORED = 'tidings.is_ignored';

    public function __construct(private readonly Store $store)
    {
    }

    /** True for a GET, or a POST that asks for a recording, unless a setting lacks its path. */
    public static function isListedRead(Request $request): bool
    {
        $isRead = $request->getRealMethod() === 'GET' || self::asksForRecording($request);
        return $isRead && !self::isLookup($request) && self::excludingSetting($request) === null;
    }

    /** True for a refetch or a login lookup, recorded or not. */
    public static function isReadOnly(Request $request): bool
    {
        if ($request->headers->get('Tidings-Refetch') !== '1' && !self::isLookup($request)) {
            return false;
        }
        return Settings::current()->canBeReadOnly($request->getRealMethod(), self::path($request))
            || Livewire::isRefresh($request);
    }

    public static function asksForRecording(Request $request): bool
    {
        $record = $request->headers->get('Tidings-Record');
        $isRefetch = $request->headers->get('Tidings-Refetch') === '1';
        return match ($request->getRealMethod()) {
            'GET' => $record === '1' || $isRefetch,
            'POST' => $record === '1' || ($isRefetch && $record !== null),
            default => false,
        };
    }

    /** Returns the name of the setting that lacks the path of this read. */
    public static function excludingSetting(Request $request): ?string
    {
        if (Livewire::isUpdate($request)) {
            return null;
        }
        return Settings::current()->excluding($request->getRealMethod(), self::path($request));
    }

    public static function reportsWrites(Request $request): bool
    {
        return Settings::current()->reportsWrites($request->getRealMethod(), self::path($request));
    }

    public static function isLookup(Request $request): bool
    {
        return $request->headers->has('Tidings-Lookup');
    }

    private static function path(Request $request): string
    {
        return rawurldecode($request->getBaseUrl() . $request->getPathInfo());
    }

    public function kind(?string $route): ?RouteKind
    {
        return RouteKind::tryFrom((int) $this->store->get("route $route"));
    }

    public function learn(?string $route, RouteKind $kind): void
    {
        if ($kind->value > ($this->kind($route)->value ?? 0)) {
            $this->store->put("route $route", $kind->value);
        }
    }
}
