<?php

declare(strict_types=1);

// Loads the classes for an application without Composer.
spl_autoload_register(static function (string $class): void {
    $path = __DIR__ . '/core/' . strtr(substr($class, strlen('Tidings\\')), '\\', '/') . '.php';
    if (str_starts_with($class, 'Tidings\\') && is_file($path)) {
        require $path;
    }
});
