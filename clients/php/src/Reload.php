<?php

declare(strict_types=1);

namespace Tidings\Laravel;

use Illuminate\Http\Request;
use Tidings\Http\Request as PlainRequest;

/** A reload by the page's script counts as a refetch, but can send only a cookie. */
final class Reload
{
    public const ATTRIBUTE = 'tidings.is_reload';

    /** Takes a request before `EncryptCookies` discards that cookie. */
    public static function mark(Request $request): void
    {
        $mode = $request->headers->get('Sec-Fetch-Mode');
        $isNavigation = $mode === null
            ? str_contains($request->headers->get('Accept', ''), 'text/html')
            : $mode === 'navigate';
        $isGet = $request->getRealMethod() === 'GET';
        $isReload = $isGet && $isNavigation && $request->cookie('tidings-reload') === '1'
            && PlainRequest::isReloadedUrl($request->cookies->all(), $request->getRequestUri());
        if ($isReload) {
            $request->attributes->set(self::ATTRIBUTE, true);
            $request->headers->set('Tidings-Refetch', '1');
            $request->server->set('HTTP_TIDINGS_REFETCH', '1');
        }
    }
}
