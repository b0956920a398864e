<?php

declare(strict_types=1);

namespace Tidings\Laravel\Session;

use Illuminate\Http\Request;
use Symfony\Component\HttpFoundation\Cookie;
use Symfony\Component\HttpFoundation\Response;

/**
 * Gives the forms of a refetch a session for their CSRF token, after the earlier one has ended.
 *
 * Replacing the dead cookie could undo a sign-in in another tab. So the new session gets a spare
 * cookie, which counts only while the browser still has the dead one:
 *
 *     the request has                                   the application gets
 *     session=DEAD; session-tidings=DIGEST.NEW          session=NEW
 *     session=LOGIN; session-tidings=DIGEST.NEW         session=LOGIN
 */
final class SpareCookie
{
    /** The attribute with the cookie's name, if the request's response must use the spare. */
    public const NEEDED_FOR = 'tidings.spare_cookie';

    private const RECEIVED = 'tidings.received_cookies';
    private const SUFFIX = '-tidings';

    /** Runs before `EncryptCookies`. */
    public static function apply(Request $request): void
    {
        $received = array_filter($request->cookies->all(), is_string(...));
        $request->attributes->set(self::RECEIVED, $received);
        foreach ($received as $name => $value) {
            $spare = $received[$name . self::SUFFIX] ?? '';
            if ($spare !== '' && str_starts_with($spare, self::prefix($value))) {
                $request->cookies->set((string) $name, explode('.', $spare, 2)[1]);
            }
        }
    }

    /** Runs after `EncryptCookies`. */
    public static function substitute(Request $request, Response $response): void
    {
        $name = $request->attributes->get(self::NEEDED_FOR);
        foreach ($response->headers->getCookies() as $cookie) {
            if ($cookie->getName() === $name) {
                $prefix = self::prefix($request->attributes->get(self::RECEIVED)[$name] ?? '');
                $line = $name . self::SUFFIX . '=' . $prefix . explode('=', "$cookie", 2)[1];
                $response->headers->removeCookie($name, $cookie->getPath(), $cookie->getDomain());
                $response->headers->setCookie(Cookie::fromString($line));
            }
        }
    }

    private static function prefix(string $deadValue): string
    {
        return substr(hash('sha256', $deadValue), 0, 16) . '.';
    }
}
