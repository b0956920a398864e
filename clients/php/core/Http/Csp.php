<?php

declare(strict_types=1);

namespace Tidings\Http;

use Tidings\Recording\Store;
use Tidings\Rules;

/**
 * Finds what a Content Security Policy lacks for a live page, as `clients/csp-vectors.json` shows.
 *
 * It errs towards silence: the paths of sources are ignored, and any host could be the page's own.
 * Results are not kept, since only a file would outlive the request.
 */
final class Csp
{
    public const HEADER = 'Content-Security-Policy';

    private const TAG_NONCE = "'tag-nonce'";
    private const FALLBACKS = [
        'script-src' => ['script-src-elem', 'script-src', 'default-src'],
        'connect-src' => ['connect-src', 'default-src'],
    ];

    private readonly string $scheme;
    /** That of Tidings. It is empty if no source can name it. */
    private readonly string $host;
    private readonly string $port;
    private readonly bool $mayBeSelf;

    public function __construct(string $serverUrl, string $pageHost)
    {
        preg_match(Rules::pattern('csp_server'), self::normalize($serverUrl), $found);
        [, $this->scheme, $this->host, $this->port, $path] = array_pad($found, 5, '');
        [$pageHost] = explode(',', self::normalize($pageHost));
        $domain = static fn (string $host): array
            => array_slice(explode('.', explode(':', $host)[0]), -2);
        // A proxy can have replaced the page's host with an unrelated one, or dropped its port.
        $isKnown = $domain($pageHost) === $domain($this->host)
            || in_array($this->host, ['localhost', '127.0.0.1'], true);
        $this->mayBeSelf = $path !== '' || !$isKnown
            || in_array($pageHost, ['', $this->host, $this->host . $this->port], true);
    }

    /** @param list<string> $policies */
    public function check(array $policies, ?string $nonce, Store $store): void
    {
        if ($advice = implode('; ', $this->fixes(implode(',', $policies), $nonce))) {
            $store->warnOnce("a page's Content-Security-Policy blocks live updates; $advice");
        }
    }

    /** @return list<string> */
    public function fixes(string $header, ?string $nonce): array
    {
        $mark = static fn (array $found): string => $found[1] === $nonce ? self::TAG_NONCE : '';
        $header = self::normalize(preg_replace_callback("~'nonce-([^']*)'~i", $mark, $header));
        $mayUseTls = $this->scheme !== 'http' || str_contains($header, 'upgrade-insecure-requests');
        $fixes = [];
        foreach (explode(',', $header) as $policy) {
            $directives = [];
            // Browsers ignore a directive that is not ASCII.
            foreach (preg_grep('~^[[:ascii:]]*$~', explode(';', $policy)) as $text) {
                $words = preg_split('~\s+~', trim($text));
                $directives[$words[0]] ??= array_slice($words, 1);
            }
            foreach (self::FALLBACKS as $kind => $names) {
                if ($name = current(array_intersect($names, array_keys($directives)))) {
                    $fixes[] = $this->fix($kind, $name, $directives[$name], $mayUseTls);
                }
            }
        }
        return array_values(array_unique(array_filter($fixes)));
    }

    private static function normalize(string $text): string
    {
        return preg_replace('~:(?:80|443)\b~', '', strtolower($text));
    }

    /** @param list<string> $sources Those of the directive `$name`, which applies to `$kind`. */
    private function fix(string $kind, string $name, array $sources, bool $mayUseTls): ?string
    {
        $isScript = $kind === 'script-src';
        if ($isScript && in_array(self::TAG_NONCE, $sources, true)) {
            return null;
        }
        if ($isScript && in_array("'strict-dynamic'", $sources, true)) {
            return "give the tag a nonce that $name lists";
        }
        $matches = fn (string $source): bool => $this->matches($source, $isScript, $mayUseTls);
        $hasServer = $this->host === '' || array_filter($sources, $matches);
        if ($hasServer && preg_grep(Rules::pattern('csp_own_origin'), $sources)) {
            return null;
        }
        $missing = array_diff(["'self'"], $sources);
        if (!$hasServer) {
            $scheme = $isScript ? $this->scheme : str_replace('http', 'ws', $this->scheme ?: 'ws');
            $missing[] = ($scheme ? "$scheme://" : '') . $this->host . $this->port;
        }
        $place = $name === 'default-src' ? "$kind (create it as a copy of $name)" : $name;
        return 'add `' . implode(' ', $missing) . "` to $place";
    }

    private function matches(string $source, bool $isScript, bool $mayUseTls): bool
    {
        if ($source === '*' || ($source === "'self'" && $this->mayBeSelf)) {
            return true;
        }
        if (!preg_match(Rules::pattern('csp_source'), $source, $found)) {
            return false;
        }
        [, $scheme, $host, $port] = array_pad($found, 4, '');
        $plain = $isScript ? 'http' : 'ws';
        $hasScheme = ($scheme ?: 'http') === $plain || ($mayUseTls && $scheme === "{$plain}s");
        $hasHost = $host === $this->host
            || (str_starts_with($host, '*') && str_ends_with($this->host, substr($host, 1)));
        $hasPort = $port === ':*' || $port === $this->port;
        return $hasScheme && ($host === '' || ($hasHost && $hasPort));
    }
}
