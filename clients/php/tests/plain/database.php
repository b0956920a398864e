<?php

declare(strict_types=1);

// Returns the DSN and the user of `DATABASE_URL`.

$databaseUrl = getenv('DATABASE_URL');
if (str_starts_with($databaseUrl, 'sqlite:')) {
    return [$databaseUrl, null];
}
['scheme' => $scheme, 'host' => $host, 'port' => $port, 'path' => $path] = parse_url($databaseUrl);
$server = "host=$host;port=$port;dbname=" . substr($path, 1);
$dsn = $scheme === 'mysql' ? "mysql:$server;charset=utf8mb4" : "pgsql:$server";
return [$dsn, parse_url($databaseUrl, PHP_URL_USER)];
