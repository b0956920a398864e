<?php

declare(strict_types=1);

// `php index.php serve` starts PHP's built-in server, which runs this file for each request.
// `php index.php work` serves all requests with one application, as Octane does.
// Other arguments are those of Artisan.

use Illuminate\Contracts\Console\Kernel as ConsoleKernel;
use Illuminate\Contracts\Http\Kernel;
use Illuminate\Http\Request;
use Symfony\Component\Console\Input\ArgvInput;
use Symfony\Component\Console\Output\ConsoleOutput;

$command = PHP_SAPI === 'cli' ? $argv[1] : null;
$address = '127.0.0.1:' . getenv('PORT');
if ($command === 'serve') {
    putenv('PHP_CLI_SERVER_WORKERS=2');
    pcntl_exec(PHP_BINARY, ['-q', '-S', $address, __FILE__]);
}

// Debian provides Laravel.
require 'Illuminate/autoload.php';
if (is_dir(__DIR__ . '/vendor')) {
    require __DIR__ . '/vendor/autoload.php';
} else {
    require __DIR__ . '/../../autoload.php';
    spl_autoload_register(static function (string $class): void {
        if (str_starts_with($class, 'Tidings\\Laravel\\')) {
            require __DIR__ . '/../../src/' . strtr(substr($class, 16), '\\', '/') . '.php';
        }
    });
}
$app = require __DIR__ . '/bootstrap/app.php';

if ($command === null) {
    $kernel = $app->make(Kernel::class);
    $request = Request::capture();
    $kernel->terminate($request, $kernel->handle($request)->send());
    return;
}
$console = $app->make(ConsoleKernel::class);
if ($command !== 'work') {
    exit($console->handle(new ArgvInput(), new ConsoleOutput()));
}

$console->bootstrap();
$kernel = $app->make(Kernel::class);
$server = stream_socket_server("tcp://$address");
while ($client = stream_socket_accept($server, -1)) {
    $lines = explode("\r\n", stream_get_line($client, 65536, "\r\n\r\n"));
    [$method, $target] = explode(' ', array_shift($lines));
    $length = (int) substr((string) current(preg_grep('/^Content-Length: /i', $lines)), 16);
    $body = $length > 0 ? stream_get_contents($client, $length) : null;
    $request = Request::create($target, $method, content: $body);
    foreach ($lines as $line) {
        $request->headers->set(...explode(': ', $line, 2));
    }
    parse_str(strtr($request->header('Cookie', ''), ';', '&'), $cookies);
    $request->cookies->replace($cookies);
    $app->make('session')->driver()->flush();
    $response = $kernel->handle($request);
    ob_start();
    $response->sendContent();
    fwrite($client, "HTTP/1.0 {$response->getStatusCode()} -\r\n$response->headers\r\n");
    fwrite($client, ob_get_clean());
    fclose($client);
    $kernel->terminate($request, $response);
}
