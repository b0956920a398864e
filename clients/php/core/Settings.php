<?php

declare(strict_types=1);

namespace Tidings;

/** The recorder's settings. A wrong one is ignored, and has an entry in `$warnings`. */
final class Settings
{
    private const DEFAULT_URL = 'http://127.0.0.1:8080';
    private const DEFAULT_TIMEOUT_S = 0.25;
    private const TIMEOUT_MAX_S = 3600;
    private const HOST = '(?:[^\s/@]++@)?(?:[\w.\x80-\xFF-]++|\[[\w:.%]++\])(?::\d++)?';
    private const PATH = '(?:/[^\s,]*+)?';
    private const PATHS_FORM = 'paths that begin with / or *, separated by commas';
    private const FORMS = [
        'url' => 'URLs such as http://HOST:PORT, separated by commas',
        'public_url' => 'one URL such as https://HOST, or a path',
        'token' => 'only the word that `tidings token add --record` prints',
        'timeout_s' => 'a time above 0 and up to 3600 s, such as 0.25 or 250ms',
        'routes' => self::PATHS_FORM,
        'post_reads' => self::PATHS_FORM,
    ];

    /** @var list<string> The nodes of a cluster, or the only server. */
    public readonly array $urls;
    public readonly ?string $publicUrl;
    public readonly ?string $token;
    public readonly float $timeoutS;
    /** @var list<string>|null The paths to record, or null for all. */
    public readonly ?array $routes;
    /** @var list<string>|null The paths whose POST can be recorded. */
    public readonly ?array $postReads;
    /** @var array<string, string> They quote no value, which could be a secret. */
    public array $warnings = [];

    /** @param array<string, mixed> $values By their keys, such as `public_url`. */
    public function __construct(private readonly array $values)
    {
        $this->urls = $this->list('url', self::url(...)) ?? [self::DEFAULT_URL];
        $this->publicUrl = $this->single('public_url', self::publicUrl(...));
        $this->token = $this->single('token', self::token(...));
        $this->timeoutS = $this->single('timeout_s', self::seconds(...)) ?? self::DEFAULT_TIMEOUT_S;
        $this->routes = $this->list('routes', self::path(...));
        $this->postReads = $this->list('post_reads', self::path(...));
    }

    /** @param array<string, mixed> $values Those that are not null override their variables. */
    public static function fromEnvironment(array $values = []): self
    {
        foreach (array_keys(self::FORMS) as $key) {
            // Web servers and readers of `.env` files each set only some of these.
            $name = self::variable($key);
            $values[$key] ??= $_SERVER[$name] ?? $_ENV[$name] ?? getenv($name);
        }
        return new self($values);
    }

    /** Where browsers reach Tidings. */
    public function browserUrl(): string
    {
        return $this->publicUrl ?? $this->urls[0] ?? self::DEFAULT_URL;
    }

    /** Returns the key of the setting that lacks the path of this read. */
    public function excluding(string $method, string $path): ?string
    {
        return match (true) {
            $method === 'POST' && !self::matches($this->postReads ?? [], $path) => 'post_reads',
            $this->routes !== null && !self::matches($this->routes, $path) => 'routes',
            default => null,
        };
    }

    /** On other paths, the owner has not accepted that a client learns whether it wrote. */
    public function reportsWrites(string $method, string $path): bool
    {
        return !in_array($method, ['GET', 'HEAD', 'OPTIONS'], true)
            && $this->excluding('POST', $path) === null;
    }

    /**
     * Anyone can claim to refetch. On a POST to any path, that would stop the write that counts a
     * failed login, while the status still shows whether the password is right.
     */
    public function canBeReadOnly(string $method, string $path): bool
    {
        return $method === 'POST'
            ? $this->excluding($method, $path) === null
            : in_array($method, ['GET', 'HEAD'], true);
    }

    /** @param list<string> $patterns */
    private static function matches(array $patterns, string $path): bool
    {
        foreach ($patterns as $pattern) {
            $expression = str_replace('\*', '.*', preg_quote($pattern, '~'));
            if (preg_match("~^$expression\z~s", $path)) {
                return true;
            }
        }
        return false;
    }

    private function single(string $key, callable $parse): mixed
    {
        $text = self::text($this->values[$key] ?? null);
        return $text === '' ? null : $this->parse($key, $text, $parse);
    }

    /** @return list<string>|null */
    private function list(string $key, callable $parse): ?array
    {
        $value = $this->values[$key] ?? null;
        $items = is_array($value) ? $value : explode(',', self::text($value));
        $items = array_diff(array_map(self::text(...), $items), ['']);
        if ($items === [] && !is_array($value)) {
            return null;
        }
        $parsed = array_map(fn (string $item): mixed => $this->parse($key, $item, $parse), $items);
        return array_values(array_filter($parsed));
    }

    private function parse(string $key, string $text, callable $parse): mixed
    {
        $value = $parse($text);
        if ($value === null) {
            $form = self::FORMS[$key];
            $this->warnings[$key] = 'ignoring a value of ' . self::variable($key) . "; use $form";
        }
        return $value;
    }

    private static function variable(string $key): string
    {
        return 'TIDINGS_' . strtoupper($key);
    }

    private static function text(mixed $value): string
    {
        $text = is_scalar($value) || $value instanceof \Stringable ? trim((string) $value) : '';
        return trim(preg_replace('~^(["\'])(.*)\1$~s', '$2', $text));
    }

    private static function url(string $text): ?string
    {
        $isUrl = preg_match('~^(https?://)?' . self::HOST . self::PATH . '$~i', $text, $match);
        return $isUrl ? (isset($match[1]) ? '' : 'http://') . rtrim($text, '/') : null;
    }

    private static function publicUrl(string $text): ?string
    {
        if (preg_match('~^((?:https?:)?//)?' . self::HOST . self::PATH . '$~i', $text, $match)) {
            return (isset($match[1]) ? '' : '//') . rtrim($text, '/');
        }
        return preg_match('~^(?!//)' . self::PATH . '$~', $text) ? rtrim($text, '/') : null;
    }

    private static function token(string $text): ?string
    {
        return preg_match('/[^!-~]/', $text) ? null : $text;
    }

    private static function seconds(string $text): ?float
    {
        preg_match('~^(.*?)\s*(m?s|)$~s', $text, $match);
        $seconds = is_numeric($match[1]) ? $match[1] / ($match[2] === 'ms' ? 1000 : 1) : 0;
        return $seconds > 0 && $seconds <= self::TIMEOUT_MAX_S ? $seconds : null;
    }

    private static function path(string $text): ?string
    {
        return in_array($text[0], ['/', '*'], true) ? $text : null;
    }
}
