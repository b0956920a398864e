<?php

declare(strict_types=1);

namespace Tidings\Http;

use Closure;

/** The headers that PHP has yet to send. */
final class Headers
{
    /**
     * Returns false, and does nothing, if that could replace the application's own callback.
     * Without a body, PHP runs `$edit` so late that it can use only classes that are loaded.
     */
    public static function beforeSending(Script $script, Closure $edit): bool
    {
        return !$script->mayHaveHeaderCallback() && header_register_callback($edit);
    }

    /** @return list<string> */
    public static function all(string $name): array
    {
        $lines = preg_grep('~^' . preg_quote($name, '~') . ':~i', headers_list());
        $value = static fn (string $line): string => trim(substr($line, strlen($name) + 1));
        return array_values(array_map($value, $lines));
    }

    public static function append(string $name, string $value): void
    {
        header("$name: " . implode(', ', [...self::all($name), $value]));
    }

    /** @param Closure(string): ?string $edit Returns a header's new value, or null to remove it. */
    public static function editCookies(Closure $edit): void
    {
        $cookies = array_filter(array_map($edit, self::all('Set-Cookie')));
        header_remove('Set-Cookie');
        foreach ($cookies as $cookie) {
            header("Set-Cookie: $cookie", false);
        }
    }

    public static function isSuccessful(): bool
    {
        return intdiv(http_response_code() ?: 200, 100) === 2;
    }

    public static function isHtml(): bool
    {
        return str_contains(self::all('Content-Type')[0] ?? ini_get('default_mimetype'), 'html');
    }

    /** Returns the nonce that the Content Security Policy gives scripts. */
    public static function nonce(): ?string
    {
        $policy = implode(';', self::all('Content-Security-Policy'));
        foreach (['script-src-elem', 'script-src', 'default-src'] as $directive) {
            if (preg_match("~\b$directive\s[^;]*'nonce-([^']+)'~i", $policy, $match)) {
                return $match[1];
            }
        }
        return null;
    }
}
