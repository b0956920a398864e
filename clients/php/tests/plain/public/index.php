<?php

declare(strict_types=1);

// A front controller, with the routes that every recorder has.

require __DIR__ . '/../../../autoload.php';
Tidings\Live::start();

[$dsn, $user] = require __DIR__ . '/../database.php';
$password = null;
// The scenarios expect the count of an update to include unchanged rows.
$options = str_starts_with($dsn, 'mysql:') ? [PDO::MYSQL_ATTR_FOUND_ROWS => true] : [];
$db = new Tidings\PDO($dsn, $user, $password, $options);

[, $name, $id] = explode('/', parse_url($_SERVER['REQUEST_URI'], PHP_URL_PATH)) + ['', '', ''];
$routes = require __DIR__ . '/../routes.php';
try {
    $result = ($routes[$name] ?? $routes['missing'])($id);
} catch (RuntimeException) {
    http_response_code(500);
    exit;
}
if (is_array($result)) {
    header('Content-Type: application/json');
    $result = json_encode($result);
    header('ETag: "' . md5($result) . '"');
    if (($_SERVER['HTTP_IF_NONE_MATCH'] ?? '') === '"' . md5($result) . '"') {
        http_response_code(304);
        exit;
    }
}
echo $result;
