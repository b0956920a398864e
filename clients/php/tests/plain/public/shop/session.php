<?php

declare(strict_types=1);

// Returns the session, and then merges `set` into it. `handler` says how it is saved.

use Tidings\Live;

require __DIR__ . '/../../../../autoload.php';
$kind = $_GET['handler'];
if ($kind === 'open') {
    session_start();
}
Live::start();

$db = new Tidings\PDO(...require __DIR__ . '/../../database.php');
$handler = new class ($db) extends SessionHandler {
    public function __construct(private readonly PDO $db)
    {
    }

    public function write(string $id, string $data): bool
    {
        $this->db->exec('update visits set secret = secret');
        return parent::write($id, $data);
    }
};
match ($kind) {
    'wrapped' => session_set_save_handler(Live::sessionHandler($handler)),
    'unwrapped' => session_set_save_handler($handler, false),
    default => null,
};
if ($kind !== 'open') {
    session_start();
}
echo json_encode(['id' => session_id(), 'data' => $_SESSION]);
$_SESSION = array_filter(json_decode($_GET['set'] ?? '{}', true) + $_SESSION);
if (isset($_GET['objects'])) {
    $_SESSION['cart'] ??= new ArrayObject([new DateTime(), 'a|b";}']);
    $_SESSION['alias'] = $_SESSION['cart'];
}
if ($kind === 'closed') {
    session_write_close();
}
