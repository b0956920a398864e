<?php

declare(strict_types=1);

// The routes that have a session.

use Tidings\Live;

return static function (string $action): mixed {
    session_start();
    if ($action === 'assign') {
        [$values, $removed] = json_decode($_GET['json'], true);
        $_SESSION = array_diff_key($values + $_SESSION, array_flip($removed));
    }
    $tag = Live::script(user: $_SESSION['user'] ?? null);
    $token = static fn (): string => $_SESSION['csrf'] ??= bin2hex(random_bytes(8));
    $isForged = ($_SERVER['HTTP_X_CSRF_TOKEN'] ?? '') !== ($_SESSION['csrf'] ?? null);
    if ($_SERVER['REQUEST_METHOD'] === 'POST' && $isForged) {
        http_response_code(403);
        return '';
    }
    switch ($action) {
        case 'login':
            session_regenerate_id(true);
            $_SESSION['user'] = $_GET['user'];
            header('Location: /account/plain');
            return '';
        case 'logout':
            return [session_destroy()];
        case 'renew':
        case 'extend':
            setcookie(session_name(), session_id(), time() + 3600, '/');
            return $tag;
        case 'rotate':
            $_SESSION['number'] = ($_SESSION['number'] ?? 0) + 1;
            return "$tag|{$_SESSION['number']}";
        case 'store':
            $earlier = $_SESSION['stored'] ?? null;
            $_SESSION['stored'] = json_decode($_GET['json'], true);
            session_write_close();
            return [$earlier];
        case 'document':
            return '<!doctype html>' . ($_GET['head'] ?? '') . $token();
        case 'grant':
            return [$_SESSION['once'] = true];
        case 'download':
            header('Content-Type: text/plain', response_code: isset($_SESSION['once']) ? 200 : 403);
            unset($_SESSION['once']);
            return 'file';
        case 'cart':
            return [$_SESSION['cart'][] = 'tea'];
        case 'public':
            http_response_code(404);
            return '';
        case 'form':
            return "$tag|{$token()}|" . ($_SERVER['HTTP_TIDINGS_REFETCH'] ?? '');
        default:
            return $tag;
    }
};
