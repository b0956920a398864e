<?php

declare(strict_types=1);

namespace Tidings\Laravel;

use Illuminate\Database\Events\SchemaDumped;

/** Keeps the publication and the schema of Tidings out of the SQL file of `schema:dump`. */
final class SchemaDump
{
    // `pg_dump` heads each object with a comment that has its name, type and schema.
    private const OWN_ENTRY = '~^--\n-- Name: (?:tidings[; ].*Type: PUBLICATION'
        . '|_tidings; Type: SCHEMA;|.*; Schema: _tidings;).*\n--\n'
        . '(?:(?!--\n|SET default_).*\n)*+~m';

    public static function filter(SchemaDumped $event): void
    {
        $isPostgres = $event->connection->getDriverName() === 'pgsql';
        $dump = $isPostgres && is_file($event->path) ? file_get_contents($event->path) : '';
        // Older versions of Laravel write a binary archive.
        if (str_starts_with($dump, '--')) {
            file_put_contents($event->path, preg_replace(self::OWN_ENTRY, '', $dump) ?? $dump);
        }
    }
}
