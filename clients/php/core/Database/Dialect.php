<?php

declare(strict_types=1);

namespace Tidings\Database;

/** The databases that Tidings can follow. MariaDB has the dialect of MySQL. */
enum Dialect
{
    case Mysql;
    case Postgres;
    case Sqlite;

    /** Takes the name of a driver of PDO or Laravel. */
    public static function ofDriver(?string $driver): ?self
    {
        return match ($driver) {
            'mariadb', 'mysql' => self::Mysql,
            'pgsql' => self::Postgres,
            'sqlite' => self::Sqlite,
            default => null,
        };
    }
}
