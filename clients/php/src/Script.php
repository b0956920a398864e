<?php

declare(strict_types=1);

namespace Tidings\Laravel;

use Illuminate\Http\Request;
use Illuminate\Http\Response as LaravelResponse;
use Symfony\Component\HttpFoundation\Response;

/**
 * The HTML that makes a page live, and the scripts that it refers to.
 *
 * The application serves them, so a page that opens while Tidings is down still has code that
 * retries.
 */
final class Script
{
    private const LOADER_PATH = '/_tidings/loader';
    private const LIVEWIRE_PATH = '/_tidings/livewire';
    private const TAG = '~<meta name="tidings-recording" content="[\w-]+"><script [^>]*></script>'
        . '(?:<script src="[^"]*/_tidings/livewire[^>]*></script>)?~';
    private const USER = '~ data-tidings-user="[0-9a-f]{16}"~';

    public static function tag(string $id, string $baseUrl, ?string $nonce, ?string $user): string
    {
        $script = static fn (string $path, string $attributes): string => sprintf(
            '<script src="%s?v=%s" %s%s></script>',
            e($baseUrl . $path),
            self::digest(self::source($path)),
            $attributes,
            $nonce ? ' nonce="' . e($nonce) . '"' : '',
        );
        $userAttribute = $user ? " data-tidings-user=\"$user\"" : '';
        return "<meta name=\"tidings-recording\" content=\"$id\">"
            . $script(self::LOADER_PATH, "data-tidings-recorder$userAttribute")
            . (Livewire::isInstalled() ? $script(self::LIVEWIRE_PATH, 'defer') : '');
    }

    public static function isRequested(Request $request): bool
    {
        return in_array($request->getPathInfo(), [self::LOADER_PATH, self::LIVEWIRE_PATH], true);
    }

    public static function containsTag(Response $response): bool
    {
        return preg_match(self::TAG, (string) $response->getContent()) === 1;
    }

    /** Keeps an error page from subscribing. Its status was not known when it was rendered. */
    public static function removeTag(Response $response): void
    {
        self::replace(self::TAG, '', $response);
    }

    /**
     * Keeps the user out of a public response, and gives a private one from a cache its own user.
     * Another digest than that of the first view would look like a sign-out.
     */
    public static function settleUser(Request $request, Response $response, bool $isFromCache): void
    {
        $isPrivate = preg_match('/private|no-store/', $response->headers->get('Cache-Control', ''));
        $isHtml = str_contains($response->headers->get('Content-Type', 'html'), 'html');
        if (!$isHtml || ($isPrivate && !$isFromCache)) {
            return;
        }
        self::replace(self::USER, '', $response);
        if ($isPrivate && self::containsTag($response) && ($user = User::digest($request))) {
            self::replace('~" data-tidings-recorder\K~', " data-tidings-user=\"$user\"", $response);
        }
    }

    private static function replace(string $pattern, string $text, Response $response): void
    {
        if (!preg_match($pattern, (string) $response->getContent())) {
            return;
        }
        // `setContent` also replaces the view, which the application's tests inspect.
        $view = $response->original ?? null;
        $response->setContent(preg_replace($pattern, $text, $response->getContent()));
        $response->headers->remove('Content-Length');
        if ($response instanceof LaravelResponse) {
            $response->original = $view;
        }
    }

    /** A script's URL has a digest of its content, so browsers can keep it. */
    public static function response(Request $request): Response
    {
        $source = self::source($request->getPathInfo());
        $isCurrent = $request->query('v') === self::digest($source);
        return new LaravelResponse($source, 200, [
            'Cache-Control' => $isCurrent ? 'public, max-age=31536000, immutable' : 'no-cache',
            'Content-Type' => 'text/javascript; charset=utf-8',
            'X-Content-Type-Options' => 'nosniff',
        ]);
    }

    private static function source(string $path): string
    {
        [$file, $placeholder, $url] = match ($path) {
            self::LOADER_PATH => ['loader.js', '"SCRIPT_URL"', '/v1/recordings/script.js'],
            self::LIVEWIRE_PATH => ['livewire.js', '"SERVER_URL"', '/'],
        };
        $flags = JSON_UNESCAPED_SLASHES | JSON_INVALID_UTF8_SUBSTITUTE;
        $literal = json_encode(Settings::publicUrl() . $url, $flags);
        return str_replace($placeholder, $literal, file_get_contents(__DIR__ . "/$file"));
    }

    private static function digest(string $source): string
    {
        return hash('xxh64', $source);
    }
}
