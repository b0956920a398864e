<?php

declare(strict_types=1);

namespace Tidings\Http;

/** What the recorder needs to know of a request, from `$_SERVER` and `$_COOKIE`. */
final class Request
{
    public const LOADER_PARAMETER = 'tidings-loader';

    // By convention, these choose the handler where all pages share one path.
    private const ROUTING_PARAMETERS = [
        'a', 'action', 'c', 'controller', 'do', 'module', 'op', 'page', 'r', 'route', 'view',
    ];
    private const ROUTE_BYTES_MAX = 200;

    public readonly string $method;
    public readonly string $path;
    /** @var array<string, string> */
    public readonly array $cookies;
    /** @var array<string, string> A rewrite can drop the query from `$_GET`. */
    private readonly array $query;
    private string $routeName = '';

    public function __construct(private readonly array $server, array $cookies)
    {
        [$path, $queryText] = explode('?', $server['REQUEST_URI'] ?? '/', 2) + ['', ''];
        @parse_str($queryText, $query);
        $this->method = $server['REQUEST_METHOD'];
        $this->path = rawurldecode($path);
        $this->query = array_filter($query, is_string(...));
        $this->cookies = array_filter($cookies, is_string(...));
    }

    public function header(string $name): ?string
    {
        return $this->server['HTTP_' . strtoupper(strtr($name, '-', '_'))] ?? null;
    }

    public function startedAt(): float
    {
        return (float) ($this->server['REQUEST_TIME_FLOAT'] ?? microtime(true));
    }

    /** Returns null unless the request is for the loader. */
    public function loaderVersion(): ?string
    {
        return $this->method === 'GET' ? $this->query[self::LOADER_PARAMETER] ?? null : null;
    }

    /**
     * Returns a path that runs this script without any rewrite rule or route. It omits `index.php`,
     * which some web servers hide.
     */
    public function entryPath(): string
    {
        $segments = explode('/', ltrim($this->server['SCRIPT_NAME'] ?? '', '/'));
        $path = '/' . implode('/', array_map(rawurlencode(...), $segments));
        return preg_replace('~/index\.php$~', '/', $path);
    }

    public function nameRoute(string $name): void
    {
        $this->routeName = trim(preg_replace('~[\x00-\x20\x7F]+~', ' ', $name));
    }

    /** By default, turns `/boards/7?action=show&sort=name` into `/boards/:id?action=show`. */
    public function route(): string
    {
        if ($this->routeName !== '') {
            return substr($this->routeName, 0, self::ROUTE_BYTES_MAX);
        }
        $isName = static fn (string $value): bool => preg_match('~^[a-z_./-]+$~iD', $value) === 1;
        $routing = array_intersect_key($this->query, array_flip(self::ROUTING_PARAMETERS));
        $query = urldecode(http_build_query(array_filter($routing, $isName), '', '&'));
        $path = preg_replace('~/(?!v\d+/|[^/]*\.php\b)[^/]*\d[^/]*~', '/:id', $this->path);
        return substr($query === '' ? $path : "$path?$query", 0, self::ROUTE_BYTES_MAX);
    }

    /** A reload by the page's script counts as a refetch, but can send only a cookie. */
    public function isReload(): bool
    {
        $mode = $this->header('Sec-Fetch-Mode');
        $isNavigation = $mode === null ? $this->acceptsHtml() : $mode === 'navigate';
        $hasCookie = ($this->cookies['tidings-reload'] ?? null) === '1';
        return $this->method === 'GET' && $isNavigation && $hasCookie
            && self::isReloadedUrl($this->cookies, $this->server['REQUEST_URI'] ?? '/');
    }

    /** False if the page that reloads has named another URL than this path and query. */
    public static function isReloadedUrl(array $cookies, string $target): bool
    {
        $reloaded = $cookies['tidings-reload-url'] ?? '';
        if (!is_string($reloaded) || $reloaded === '') {
            return true;
        }
        $decode = static fn (string $url): array
            => array_map(rawurldecode(...), explode('?', $url, 2) + ['', '']);
        [$reloadedPath, $reloadedQuery] = $decode($reloaded);
        [$path, $query] = $decode($target);
        // A proxy can have removed a prefix.
        return $reloadedQuery === $query
            && ($path === '/' ? $reloadedPath === '/' : str_ends_with($reloadedPath, $path));
    }

    public function claimsRefetch(): bool
    {
        return $this->header('Tidings-Refetch') === '1' || $this->isReload();
    }

    public function isLookup(): bool
    {
        return $this->header('Tidings-Lookup') !== null;
    }

    public function asksForRecording(): bool
    {
        $record = $this->header('Tidings-Record');
        return match ($this->method) {
            'GET' => $record === '1' || $this->claimsRefetch(),
            'POST' => $record === '1' || ($this->claimsRefetch() && $record !== null),
            default => false,
        };
    }

    /** False for images, style sheets and most requests of scripts. */
    public function expectsPage(): bool
    {
        return ($this->acceptsHtml() || trim($this->header('Accept') ?? '*/*') === '*/*')
            && $this->header('X-Requested-With') !== 'XMLHttpRequest';
    }

    public function acceptsHtml(): bool
    {
        return str_contains($this->header('Accept') ?? '', 'text/html');
    }

    public function isHtmx(): bool
    {
        return $this->header('HX-Request') !== null;
    }

    /** htmx and Turbo can take a fragment from a whole document. */
    public function isFragment(): bool
    {
        return $this->isHtmx() || $this->header('Turbo-Frame') !== null;
    }
}
