<?php

declare(strict_types=1);

namespace Tidings;

use ReturnTypeWillChange;
use Tidings\Database\Bindings;
use Tidings\Database\Observer;

/**
 * The statement of a `Tidings\PDO`. Let your own statement class extend it.
 *
 * Its methods have no return types, so that a subclass of PDOStatement still compiles.
 * Like PDO, it tolerates null for an integer.
 */
class PDOStatement extends \PDOStatement
{
    /** @return bool */
    #[ReturnTypeWillChange]
    public function bindValue(string|int $param, mixed $value, ?int $type = PDO::PARAM_STR)
    {
        $isBound = parent::bindValue($param, $value, (int) $type);
        Bindings::of($this)->bind($param, $value, (int) $type);
        return $isBound;
    }

    /** @return bool */
    #[ReturnTypeWillChange]
    public function bindParam(
        string|int $param,
        mixed &$var,
        ?int $type = PDO::PARAM_STR,
        ?int $maxLength = 0,
        mixed $driverOptions = null,
    ) {
        $isBound = parent::bindParam($param, $var, (int) $type, (int) $maxLength, $driverOptions);
        Bindings::of($this)->bind($param, $var, (int) $type);
        return $isBound;
    }

    /** @return bool */
    #[ReturnTypeWillChange]
    public function execute(?array $params = null)
    {
        if ($params !== null) {
            Bindings::of($this)->replace($params);
        }
        return Observer::execute($this, fn (): bool => parent::execute($params));
    }
}
