<?php

declare(strict_types=1);

// Writes in the place that `in` names.

use Tidings\Live;

require __DIR__ . '/../../../../autoload.php';
Live::start();

$db = new Tidings\PDO(...require __DIR__ . '/../../database.php');
$sql = "update visits set secret = 'written'";
header('Location: /', response_code: 200);
echo 'start';
switch ($_GET['in']) {
    case 'destructor':
        $tracker = new class ($db, $sql) {
            public function __construct(private readonly PDO $db, private readonly string $sql)
            {
            }

            public function __destruct()
            {
                $this->db->exec($this->sql);
            }
        };
        break;
    case 'handler':
        set_exception_handler(static fn (Throwable $error): bool => error_log("$error"));
        $db->exec($sql);
        break;
    case 'own class':
        $class = new class extends PDOStatement {
        };
        $db->prepare($sql, [PDO::ATTR_STATEMENT_CLASS => [$class::class]])->execute();
        break;
    case 'own layer':
        Live::beforeStatement($sql);
        (new PDO(...require __DIR__ . '/../../database.php'))->exec($sql);
        break;
    case 'shutdown':
        register_shutdown_function($db->exec(...), $sql);
}
