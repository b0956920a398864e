<?php

declare(strict_types=1);

namespace Tidings\Http;

/**
 * The tags that make a page live, and the loader that they refer to.
 *
 * The application serves the loader, so a page that opens while Tidings is down still has code
 * that retries.
 */
final class Html
{
    public const TAG = '<meta name="tidings-recording" content="[\w-]+"><script [^>]*></script>';

    private const DOCUMENT_START = '~^(?:\xEF\xBB\xBF|\s|<!--.*?-->)*+<(?:!doctype\s+)?html\b~is';
    // An application can write the tag by hand, and a minifier can rewrite it.
    private const META = '~<meta\s[^<>]*tidings-recording~i';

    /** @param string|null $user From `userDigest`. */
    public static function tag(string $id, string $loaderUrl, ?string $nonce, ?string $user): string
    {
        $attributes = 'data-tidings-recorder' . ($user ? " data-tidings-user=\"$user\"" : '');
        return "<meta name=\"tidings-recording\" content=\"$id\">"
            . self::script($loaderUrl, $attributes, $nonce);
    }

    public static function script(string $url, string $attributes, ?string $nonce): string
    {
        $attributes .= $nonce ? ' nonce="' . htmlspecialchars($nonce) . '"' : '';
        return '<script src="' . htmlspecialchars($url) . "\" $attributes></script>";
    }

    public static function userDigest(string $user, string $key): string
    {
        return substr(hash_hmac('sha256', "tidings.user:$user", $key), 0, 16);
    }

    public static function containsTag(string $html): bool
    {
        return preg_match('~' . self::TAG . '~', $html) === 1;
    }

    /** True for a whole HTML document without the tag. */
    public static function isPlainDocument(string $html): bool
    {
        return preg_match(self::DOCUMENT_START, $html) && !preg_match(self::META, $html);
    }
}
