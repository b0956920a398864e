<?php

declare(strict_types=1);

namespace Tidings\Laravel;

use Illuminate\Http\Request;
use Illuminate\Http\Response as LaravelResponse;
use Symfony\Component\HttpFoundation\Response;
use Tidings\Http\Asset;
use Tidings\Http\Html;

/** Renders the tag, corrects it in a response, and serves the scripts that it refers to. */
final class Script
{
    private const LOADER_PATH = '/_tidings/loader';
    private const LIVEWIRE_PATH = '/_tidings/livewire';
    private const TAG = '~' . Html::TAG
        . '(?:<script src="[^"]*/_tidings/livewire[^>]*></script>)?~';
    private const USER = '~ data-tidings-user="[0-9a-f]{16}"~';

    public static function tag(string $id, string $baseUrl, ?string $nonce, ?string $user): string
    {
        $url = static fn (string $path): string => "$baseUrl$path?v=" . self::asset($path)->version;
        $tag = Html::tag($id, $url(self::LOADER_PATH), $nonce, $user);
        Livewire::warnIfUntested();
        return Livewire::isInstalled()
            ? $tag . Html::script($url(self::LIVEWIRE_PATH), 'defer', $nonce)
            : $tag;
    }

    public static function isRequested(Request $request): bool
    {
        return in_array($request->getPathInfo(), [self::LOADER_PATH, self::LIVEWIRE_PATH], true);
    }

    public static function containsTag(Response $response): bool
    {
        return Html::containsTag((string) $response->getContent());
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

    public static function response(Request $request): Response
    {
        $asset = self::asset($request->getPathInfo());
        return new LaravelResponse($asset->source, 200, $asset->headers($request->query('v')));
    }

    private static function asset(string $path): Asset
    {
        $serverUrl = Settings::current()->browserUrl();
        return match ($path) {
            self::LOADER_PATH => Asset::loader($serverUrl),
            self::LIVEWIRE_PATH => new Asset('livewire.js', 'SERVER_URL', "$serverUrl/"),
        };
    }
}
