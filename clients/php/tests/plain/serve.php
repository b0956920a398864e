<?php

declare(strict_types=1);

// Starts PHP's built-in server on `public`. Each argument is a setting of `php.ini`.

putenv('PHP_CLI_SERVER_WORKERS=2');
$defaults = [
    'display_errors=1',
    'error_log=/dev/stderr',
    'error_reporting=-1',
    'output_buffering=0',
    'session.save_path=' . getenv('TMPDIR'),
];
$options = ['-q', '-S', '127.0.0.1:' . getenv('PORT'), '-t', __DIR__ . '/public'];
foreach ([...$defaults, ...array_slice($argv, 1)] as $setting) {
    array_push($options, '-d', $setting);
}
pcntl_exec(PHP_BINARY, $options);
