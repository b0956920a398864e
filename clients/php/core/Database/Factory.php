<?php

declare(strict_types=1);

namespace Tidings\Database;

use ReflectionClass;
use ReflectionMethod;

// phpcs:disable PSR1.Classes.ClassDeclaration.MultipleClasses

if (PHP_VERSION_ID >= 80400) {
    /** Replaces `PDO::connect`, which accepts only the subclasses of PHP's drivers. */
    trait Factory
    {
        /** Like the original, it does not call the constructor of a subclass. */
        public static function connect(
            string $dsn,
            ?string $username = null,
            #[\SensitiveParameter] ?string $password = null,
            ?array $options = null,
        ): static {
            $pdo = (new ReflectionClass(static::class))->newInstanceWithoutConstructor();
            $construct = (new ReflectionMethod(self::class, '__construct'))->getClosure($pdo);
            $construct($dsn, $username, $password, $options);
            return $pdo;
        }
    }
} else {
    /** Before PHP 8.4, a subclass can have a method `connect` of any signature. */
    trait Factory
    {
    }
}
