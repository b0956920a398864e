<?php

declare(strict_types=1);

// A page with its own file, in a subdirectory. `case` names a habit of real applications.

use Tidings\Live;

require __DIR__ . '/../../../../autoload.php';
$case = $_GET['case'] ?? '';
$connect = static fn (): PDO => new Tidings\PDO(...require __DIR__ . '/../../database.php');
if ($case === 'late start') {
    echo $connect()->query('select count(*) from notes')->fetchColumn();
}
if (isset($_GET['callback'])) {
    require __DIR__ . '/../../callback.php';
}
if ($case === 'early write') {
    $connect()->exec('delete from notes where id = 0');
}
if ($case === 'worker') {
    $_SERVER['FRANKENPHP_WORKER'] = '1';
}
Live::start(routes: ['/shop/*']);

$show = static function () use ($connect): void {
    echo Live::script();
    echo $connect()->query('select name from teams where id = 70001')->fetchColumn();
};
switch ($case) {
    case 'exit':
        $show();
        exit;
    case 'fatal error':
        echo ' ';
        $show();
        throw new LogicException('intended');
    case 'shutdown function':
        register_shutdown_function($show);
        break;
    case 'flush':
        flush();
        $show();
        break;
    case 'destructor':
        $view = new class ($show) {
            public function __construct(private readonly Closure $show)
            {
            }

            public function __destruct()
            {
                ($this->show)();
                if (isset($_GET['exit'])) {
                    exit;
                }
            }
        };
        // With a second reference, it outlives the global variables.
        $views = [$view];
        break;
    case 'buffers':
        while (ob_get_level() > 0) {
            ob_end_clean();
        }
        ob_start('ob_gzhandler');
        $show();
        break;
    case 'own callback':
        require __DIR__ . '/../../callback.php';
        $show();
        break;
    case 'empty':
        header('Access-Control-Allow-Origin: *');
        header('Access-Control-Allow-Headers: X-Own');
        break;
    case 'nonce':
        header("Content-Security-Policy: style-src 'nonce-a'; script-src 'self' 'nonce-b+c='");
        $show();
        break;
    case 'late error':
        ob_start();
        $show();
        http_response_code(403);
        break;
    case 'cache':
        $path = sys_get_temp_dir() . '/page';
        if (is_file($path) && (isset($_GET['blind']) || !Live::shouldBypassCache())) {
            readfile($path);
            break;
        }
        ob_start();
        $show();
        file_put_contents($path, ob_get_contents());
        break;
    default:
        $show();
}
