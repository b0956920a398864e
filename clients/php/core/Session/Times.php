<?php

declare(strict_types=1);

namespace Tidings\Session;

use DateTimeInterface;
use Tidings\Rules;

/** Recognises the stamps by which an application keeps its own idle timeout. */
final class Times
{
    // A number that is further from the present is taken for a counter or an ID.
    private const DISTANCE_MAX_S = 400 * 24 * 3600;

    /** Returns a copy without objects, which a request can change in place. */
    public static function comparable(mixed $value): mixed
    {
        return match (true) {
            $value instanceof DateTimeInterface => $value->format(DATE_ATOM),
            is_array($value) && !array_is_list($value) => array_map(self::comparable(...), $value),
            is_scalar($value) => $value,
            default => serialize($value),
        };
    }

    /** True if two such copies differ at most in stamps that have advanced. */
    public static function isSameOrLater(mixed $before, mixed $after, string $name = ''): bool
    {
        if (!is_array($before) || !is_array($after)) {
            return $before === $after || (Rules::matches('stamp_key', $name)
                && self::seconds($before) <= self::seconds($after));
        }
        foreach (array_keys($before + $after) as $key) {
            if (!self::isSameOrLater($before[$key] ?? null, $after[$key] ?? null, (string) $key)) {
                return false;
            }
        }
        return true;
    }

    /** Returns such a copy of each value of a session, except null. */
    public static function copies(array $data): array
    {
        $isSet = static fn (mixed $value): bool => $value !== null;
        return array_map(self::comparable(...), array_filter($data, $isSet));
    }

    /** @return array<list<string>> The lost strings by replaced key, given two `copies`. */
    public static function replacedValues(array $before, array $after): array
    {
        $isReplaced = static fn (string $key): bool => !Rules::matches('activity_key', $key)
            && !Rules::matches('bookkeeping_key', $key)
            && !self::isSameOrLater($before[$key], $after[$key], $key);
        $keys = array_map(strval(...), array_keys(array_intersect_key($before, $after)));
        $replaced = [];
        foreach (array_filter($keys, $isReplaced) as $key) {
            $lost = array_diff(self::stringsIn($before[$key]), self::stringsIn($after[$key]));
            $replaced[$key] = array_values($lost);
        }
        return $replaced;
    }

    /** @return list<string> */
    private static function stringsIn(mixed $value): array
    {
        if (is_array($value)) {
            return array_merge(...array_map(self::stringsIn(...), array_values($value)));
        }
        return is_string($value) ? [$value] : [];
    }

    /** Returns NAN unless the value is the ISO text of a time, or a Unix time in s or ms. */
    private static function seconds(mixed $value): float
    {
        if (is_string($value) && preg_match('/^\d{4}-\d\d-\d\d[T ]\d\d:\d\d/', $value)) {
            return strtotime($value) ?: NAN;
        }
        foreach (is_numeric($value) ? [(float) $value, $value / 1000] : [] as $seconds) {
            if (abs($seconds - time()) < self::DISTANCE_MAX_S) {
                return $seconds;
            }
        }
        return NAN;
    }
}
