<?php

declare(strict_types=1);

namespace Tidings\Laravel\Database;

use Illuminate\Database\Connectors\ConnectorInterface;
use PDO;

/** Gives each new connection the `CountingStatement`. Under Octane, any can serve a page later. */
final class CountingConnector implements ConnectorInterface
{
    public function __construct(private readonly ConnectorInterface $connector)
    {
    }

    public function connect(array $config): PDO
    {
        $pdo = $this->connector->connect($config);
        return CountingStatement::attach($pdo, (string) ($config['prefix'] ?? ''));
    }
}
