<?php

declare(strict_types=1);

namespace Tidings\Session;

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
    private const SUFFIX = '-tidings';

    /**
     * @param array<string, string> $received
     * @return array<string, string> The cookies that a spare stands in for, with its value.
     */
    public static function replacements(array $received): array
    {
        $replacements = [];
        foreach ($received as $name => $value) {
            $spare = $received[$name . self::SUFFIX] ?? '';
            if ($spare !== '' && str_starts_with($spare, self::prefix($value))) {
                $replacements[$name] = explode('.', $spare, 2)[1];
            }
        }
        return $replacements;
    }

    /** Turns the value of a `Set-Cookie` header into that of its spare. */
    public static function of(string $setCookie, string $deadValue): string
    {
        [$name, $rest] = explode('=', $setCookie, 2);
        return $name . self::SUFFIX . '=' . self::prefix($deadValue) . $rest;
    }

    private static function prefix(string $deadValue): string
    {
        return substr(hash('sha256', $deadValue), 0, 16) . '.';
    }
}
