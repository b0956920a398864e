<?php

declare(strict_types=1);

namespace Tidings\Http;

use Tidings\Recording\Store;

/** What is known of the application's entry script, so that the recorder does not disturb it. */
final class Script
{
    // Bounds how long a deployment goes unnoticed.
    private const SEARCH_MAX_AGE_S = 600;
    // A response has the same content without these.
    private const NEUTRAL_HANDLERS = ['default output handler', 'ob_gzhandler'];

    private readonly string $path;
    private readonly int $initialBufferLevel;
    private readonly string|false $initialSessionPath;

    public function __construct(private readonly Store $store)
    {
        $this->path = $_SERVER['SCRIPT_FILENAME'] ?? '';
        $this->initialBufferLevel = ob_get_level();
        $this->initialSessionPath = ini_get('session.save_path');
    }

    /** PHP keeps one header callback, and does not reveal it. So this searches the loaded files. */
    public function mayHaveHeaderCallback(): bool
    {
        $files = get_included_files();
        $key = "header callback $this->path " . count($files);
        [$isFound, $searchedAt] = $this->store->get($key) ?? [false, 0];
        if (abs(time() - $searchedAt) > self::SEARCH_MAX_AGE_S) {
            $hasCall = static fn (string $file): bool => dirname($file) !== __DIR__
                && @is_readable($file)
                && preg_match('~\bheader_register_callback\s*\(~i', file_get_contents($file));
            $isFound = array_filter($files, $hasCall) !== [];
            $this->store->put($key, [$isFound, time()]);
        }
        return $isFound;
    }

    /** Call it during a request that has neither our buffer nor our save handler. */
    public function learn(): void
    {
        $outermost = array_slice(ob_list_handlers(), 0, 1);
        if ($this->initialBufferLevel === 0 && array_diff($outermost, self::NEUTRAL_HANDLERS)) {
            $this->remember('output filter');
        }
        if (ini_get('session.save_path') !== $this->initialSessionPath) {
            $this->remember('session path');
        }
    }

    /** True if our buffer could make it skip its filter, as in `if (!ob_get_level())`. */
    public function hasOutputFilter(): bool
    {
        return $this->initialBufferLevel === 0 && $this->remembers('output filter');
    }

    /** True if first views set the session's path, but this request has used the default. */
    public function hasSkippedSessionPath(): bool
    {
        return isset($_SESSION)
            && ini_get('session.save_path') === $this->initialSessionPath
            && $this->remembers('session path');
    }

    private function remember(string $fact): void
    {
        if (!$this->remembers($fact)) {
            $this->store->put("$fact $this->path", true);
        }
    }

    private function remembers(string $fact): bool
    {
        return $this->store->get("$fact $this->path") === true;
    }
}
