<?php

declare(strict_types=1);

namespace Tidings;

use ReturnTypeWillChange;
use Tidings\Database\Factory;
use Tidings\Database\Observer;

/**
 * A PDO whose statements are recorded.
 *
 * Its methods have no return types, so that a subclass that was written for PDO still compiles.
 */
class PDO extends \PDO
{
    use Factory;

    private readonly Observer $tidings;

    public function __construct(
        string $dsn,
        ?string $username = null,
        #[\SensitiveParameter] ?string $password = null,
        ?array $options = null,
    ) {
        parent::__construct($dsn, $username, $password, $options);
        $this->tidings = new Observer($this, $dsn, [$username, $options]);
    }

    /** @return \PDOStatement|false */
    #[ReturnTypeWillChange]
    public function prepare(string $query, array $options = [])
    {
        // A persistent connection accepts a statement class only here.
        $class = $options[self::ATTR_STATEMENT_CLASS]
            ?? parent::getAttribute(self::ATTR_STATEMENT_CLASS);
        if ($class === [\PDOStatement::class]) {
            $options[self::ATTR_STATEMENT_CLASS] = [PDOStatement::class];
        }
        return $this->tidings->prepare($query, fn () => parent::prepare($query, $options));
    }

    /** @return \PDOStatement|false */
    #[ReturnTypeWillChange]
    public function query(string $query, ?int $fetchMode = null, mixed ...$fetchModeArgs)
    {
        $run = fn () => parent::query($query, $fetchMode, ...$fetchModeArgs);
        return $this->tidings->run($query, null, $run);
    }

    /** @return int|false */
    #[ReturnTypeWillChange]
    public function exec(string $statement)
    {
        return $this->tidings->run($statement, null, fn () => parent::exec($statement));
    }

    /** @return bool */
    #[ReturnTypeWillChange]
    public function commit()
    {
        return $this->tidings->run('commit', null, parent::commit(...));
    }

    /** @return bool */
    #[ReturnTypeWillChange]
    public function rollBack()
    {
        return $this->tidings->run('rollback', null, parent::rollBack(...));
    }
}
