<?php

declare(strict_types=1);

// A page whose inline script saves with a token. With `?rotate`, each view stores a new one.

use Tidings\Live;

require __DIR__ . '/../../../../autoload.php';
Live::start();
session_start();

if ($_SERVER['REQUEST_METHOD'] === 'POST') {
    exit(file_get_contents('php://input') === $_SESSION['token'] ? 'saved' : 'refused');
}
if (isset($_GET['rotate']) || !isset($_SESSION['token'])) {
    $_SESSION['token'] = bin2hex(random_bytes(16));
}
$db = new Tidings\PDO(...require __DIR__ . '/../../database.php');
$title = $db->query('select title from settings')->fetchColumn();
echo '<!doctype html><html><head>', Live::script(), "</head><body><h1>$title</h1>";
echo <<<HTML
    <script>
    function save() {
        fetch("", { method: "POST", body: "{$_SESSION['token']}" })
            .then(async (response) => { window.outcome = await response.text(); });
    }
    </script></body></html>
    HTML;
