<?php

declare(strict_types=1);

namespace Tidings\Http;

/** A script that the application serves. Its URL has its version, so browsers can keep it. */
final class Asset
{
    public readonly string $source;
    public readonly string $version;

    /** `$url` replaces the string `$placeholder` in the package's file. */
    public function __construct(string $file, string $placeholder, string $url)
    {
        $literal = json_encode($url, JSON_UNESCAPED_SLASHES | JSON_INVALID_UTF8_SUBSTITUTE);
        $template = file_get_contents(__DIR__ . "/../../src/$file");
        $this->source = str_replace("\"$placeholder\"", $literal, $template);
        $this->version = hash('xxh64', $this->source);
    }

    public static function loader(string $serverUrl): self
    {
        return new self('loader.js', 'SCRIPT_URL', "$serverUrl/v1/recordings/script.js");
    }

    /** @return array<string, string> Those of the response to a request for that version. */
    public function headers(mixed $version): array
    {
        $isCurrent = $version === $this->version;
        return [
            'Cache-Control' => $isCurrent ? 'public, max-age=31536000, immutable' : 'no-cache',
            'Content-Type' => 'text/javascript; charset=utf-8',
            'X-Content-Type-Options' => 'nosniff',
        ];
    }
}
