<?php

declare(strict_types=1);

// An application that configures only what nothing else has.

require __DIR__ . '/../../../../autoload.php';
Tidings\Live::start();

if (!ob_get_level()) {
    ob_start(static fn (string $html): string => str_replace('{name}', 'Ann', $html));
}
if (ini_get('session.save_handler') === 'files') {
    session_save_path(sys_get_temp_dir() . '/.');
}
session_start();
echo '<!doctype html>', isset($_GET['plain']) ? '' : Tidings\Live::script(), '{name}';
