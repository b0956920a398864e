<?php

declare(strict_types=1);

// This page has its own file, because the recorder remembers each script's output filter.

require __DIR__ . '/../../../../autoload.php';
Tidings\Live::start();

ini_set('display_errors', '1');
ini_set('zlib.output_compression', '1');
ob_start();
// Once it has received 16 KiB, the compressing buffer can no longer be removed.
echo Tidings\Live::script(), str_repeat(' ', 40000), 'end';
