<?php

declare(strict_types=1);

namespace Tidings\Session;

use Closure;
use DateTime;
use DateTimeImmutable;
use DateTimeZone;

/**
 * Reads a session without opening it, and without waking the application's objects.
 *
 * `session_decode` needs an open session, and replaces `$_SESSION`. So PHP's default format is
 * rewritten as that of `serialize`, in which the enclosing array shifts each reference by one:
 *
 *     a|i:7;b|R:1;     a:2:{s:1:"a";i:7;s:1:"b";R:2;}
 */
final class StoredData
{
    private const TOKEN = '~\G(?:[sE]:(?<text>\d+):"|C:\d+:"[^"]+":(?<payload>\d+):\{'
        . '|(?<open>a:\d+:\{|O:\d+:"[^"]+":\d+:\{)|\}|[rR]:(?<reference>\d+);|[bdiN][^;]*;)~';
    private const CLASSES = [DateTime::class, DateTimeImmutable::class, DateTimeZone::class];

    /** Returns null unless the handler `files` has this session. */
    public static function readFile(string $id): ?string
    {
        if (session_module_name() !== 'files' || !preg_match('~^[a-z\d,-]{1,256}$~iD', $id)) {
            return null;
        }
        // The setting is `[DEPTH;[MODE;]]DIRECTORY`.
        $parts = explode(';', session_save_path() ?: sys_get_temp_dir(), 3);
        $folders = array_slice(str_split($id), 0, count($parts) > 1 ? (int) $parts[0] : 0);
        $path = implode('/', [end($parts), ...$folders, "sess_$id"]);
        $text = self::quietly(static fn (): mixed => file_get_contents($path));
        return $text === false ? null : $text;
    }

    /** Returns the `Times::copies` of a stored session, or null if its format is unknown. */
    public static function decode(string $text): ?array
    {
        return match (ini_get('session.serialize_handler')) {
            'php' => self::parse(self::asArray($text)),
            'php_serialize' => self::parse($text),
            default => null,
        };
    }

    /** Returns the same for `$_SESSION`. */
    public static function present(): array
    {
        return self::parse(serialize($_SESSION ?? []));
    }

    private static function parse(string $text): array
    {
        $options = ['allowed_classes' => self::CLASSES];
        $data = self::quietly(static fn (): mixed => unserialize($text, $options));
        return is_array($data) ? Times::copies($data) : [];
    }

    private static function asArray(string $text): string
    {
        $items = [];
        $offset = 0;
        while ($offset < strlen($text) && ($bar = strpos($text, '|', $offset)) !== false) {
            $key = substr($text, $offset, $bar - $offset);
            $offset = $bar + 1;
            $items[] = serialize($key) . self::takeValue($text, $offset);
        }
        return 'a:' . count($items) . ':{' . implode('', $items) . '}';
    }

    private static function takeValue(string $text, int &$offset): string
    {
        $value = '';
        $depth = 0;
        while (preg_match(self::TOKEN, $text, $token, PREG_UNMATCHED_AS_NULL, $offset)) {
            $length = strlen($token[0]) + match (true) {
                isset($token['text']) => (int) $token['text'] + strlen('";'),
                isset($token['payload']) => (int) $token['payload'] + strlen('}'),
                default => 0,
            };
            $value .= isset($token['reference'])
                ? sprintf('%s:%d;', $token[0][0], $token['reference'] + 1)
                : substr($text, $offset, $length);
            $offset += $length;
            $depth += (int) isset($token['open']) - (int) ($token[0] === '}');
            if ($depth === 0) {
                break;
            }
        }
        return $value;
    }

    /** An application's error handler can ignore `@`. */
    private static function quietly(Closure $work): mixed
    {
        set_error_handler(static fn (): bool => true);
        try {
            return $work();
        } finally {
            restore_error_handler();
        }
    }
}
