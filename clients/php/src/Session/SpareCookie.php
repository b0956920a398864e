<?php

declare(strict_types=1);

namespace Tidings\Laravel\Session;

use Illuminate\Http\Request;
use Symfony\Component\HttpFoundation\Cookie;
use Symfony\Component\HttpFoundation\Response;
use Tidings\Session\SpareCookie as Spare;

/** Applies the spare cookie to Laravel's requests and responses. */
final class SpareCookie
{
    /** The attribute with the cookie's name, if the request's response must use the spare. */
    public const NEEDED_FOR = 'tidings.spare_cookie';

    private const RECEIVED = 'tidings.received_cookies';

    /** Runs before `EncryptCookies`. */
    public static function apply(Request $request): void
    {
        $received = array_filter($request->cookies->all(), is_string(...));
        $request->attributes->set(self::RECEIVED, $received);
        $request->cookies->add(Spare::replacements($received));
    }

    /** Runs after `EncryptCookies`. */
    public static function substitute(Request $request, Response $response): void
    {
        $name = $request->attributes->get(self::NEEDED_FOR);
        foreach ($response->headers->getCookies() as $cookie) {
            if ($cookie->getName() === $name) {
                $deadValue = $request->attributes->get(self::RECEIVED)[$name] ?? '';
                $response->headers->removeCookie($name, $cookie->getPath(), $cookie->getDomain());
                $response->headers->setCookie(Cookie::fromString(Spare::of("$cookie", $deadValue)));
            }
        }
    }
}
