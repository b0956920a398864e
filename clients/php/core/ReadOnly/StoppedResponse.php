<?php

declare(strict_types=1);

namespace Tidings\ReadOnly;

/** The empty response that replaces that of a stopped request. */
final class StoppedResponse
{
    private const HEADER = 'Tidings-Stopped';
    private const EXPOSING_HEADER = 'access-control-expose-headers';
    // All other headers describe the content, or tell the client what to do with it.
    private const KEPT_HEADER = '~^(?:access-control-|set-cookie$|vary$)~';

    /** A page keeps its content after 503, and a browser after 204. */
    public readonly int $status;

    /** @param string $id Of the recording. */
    public function __construct(private readonly string $id, bool $isReload)
    {
        $this->status = $isReload ? 204 : 503;
    }

    /**
     * @param array<string, list<string>> $original The application's, by their names in lower case.
     * @return array<string, list<string>>
     */
    public function headers(array $original): array
    {
        $isKept = static fn (string $name): bool => preg_match(self::KEPT_HEADER, $name) === 1;
        $exposed = implode(', ', $original[self::EXPOSING_HEADER] ?? []);
        if (!str_contains($exposed, self::HEADER)) {
            $original[self::EXPOSING_HEADER] = [ltrim("$exposed, " . self::HEADER, ', ')];
        }
        return [
            ...array_filter($original, $isKept, ARRAY_FILTER_USE_KEY),
            self::HEADER => [$this->id],
            'Tidings-Recorder' => ['1'],
            'Cache-Control' => ['no-store'],
        ];
    }

    /** Replaces the status and the headers that PHP has yet to send. False if it is too late. */
    public function replaceHeaders(): bool
    {
        if (headers_sent()) {
            return false;
        }
        $original = [];
        foreach (headers_list() as $line) {
            [$name, $value] = explode(':', $line, 2) + ['', ''];
            $original[strtolower($name)][] = trim($value);
        }
        header_remove();
        foreach ($this->headers($original) as $name => $values) {
            foreach ($values as $value) {
                header("$name: $value", false, $this->status);
            }
        }
        return true;
    }
}
