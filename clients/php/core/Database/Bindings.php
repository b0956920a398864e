<?php

declare(strict_types=1);

namespace Tidings\Database;

use PDO;
use PDOStatement;
use Stringable;
use WeakMap;

/** The values that are bound to a statement. */
final class Bindings
{
    /** @var WeakMap<PDOStatement, self>|null */
    private static ?WeakMap $instances = null;

    /** @var array<int|string, array{mixed, int}> Each variable and its type, by position from 0. */
    private array $bound = [];

    public static function of(PDOStatement $statement): self
    {
        self::$instances ??= new WeakMap();
        return self::$instances[$statement] ??= new self();
    }

    /** Keeps a reference, because `bindParam` reads its variable at each execution. */
    public function bind(int|string $param, mixed &$variable, int $type): void
    {
        $key = is_int($param) ? $param - 1 : self::name($param);
        $this->bound[$key] = [&$variable, $type & ~PDO::PARAM_STR_NATL & ~PDO::PARAM_STR_CHAR];
    }

    /** Takes the argument of `execute`, which binds text, and discards earlier values. */
    public function replace(array $params): void
    {
        $this->bound = [];
        foreach ($params as $key => $value) {
            $this->bound[is_int($key) ? $key : self::name($key)] = [$value, PDO::PARAM_STR];
        }
    }

    /** Returns the values as the database gets them, or null if the drivers differ on one. */
    public function values(?Dialect $dialect): ?array
    {
        $values = [];
        foreach ($this->bound as $key => [$value, $type]) {
            $isText = is_scalar($value) || $value instanceof Stringable;
            $isInteger = is_bool($value) || ($isText && preg_match('~^-?\d{1,18}$~D', "$value"));
            $values[$key] = match (true) {
                $value === null => null,
                $type === PDO::PARAM_STR && $isText => (string) $value,
                $type === PDO::PARAM_INT && ($isInteger || is_int($value)) => (int) "$value",
                $type === PDO::PARAM_BOOL && (is_bool($value) || $value === 0 || $value === 1)
                    => $dialect === Dialect::Postgres ? (bool) $value : (int) $value,
                default => [],
            };
        }
        return in_array([], $values, true) ? null : $values;
    }

    private static function name(string $param): string
    {
        return ':' . ltrim($param, ':');
    }
}
