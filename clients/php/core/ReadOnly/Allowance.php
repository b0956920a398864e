<?php

declare(strict_types=1);

namespace Tidings\ReadOnly;

use Tidings\Database\Sql;
use Tidings\Rules;

/** What Tidings lets one refetch write. SQL that is not understood needs `$unknown`. */
final class Allowance
{
    private const UNKNOWN = ['', '$unknown', ''];

    /** @var list<array{string, string, string}> */
    private readonly array $entries;
    /** @var list<string> */
    private readonly array $functions;

    /** @param array $members Of the response to the POST. */
    public function __construct(array $members)
    {
        $this->entries = (array) ($members['allow_writes'] ?? []);
        $this->functions = (array) ($members['writing_functions'] ?? []);
    }

    /** @return list<array{string, string, string}> Each schema, table and column that it writes. */
    public static function writes(Sql $sql): array
    {
        if (!$sql->isWrite() || $sql->matches('private_write')) {
            return [];
        }
        $outline = $sql->writeOutline()->text;
        preg_match_all(Rules::pattern('write_start'), $outline, $starts, PREG_OFFSET_CAPTURE);
        $targets = static fn (array $start): array
            => self::targets(substr($outline, $start[1] + strlen($start[0])));
        return array_merge(...array_map($targets, $starts[0])) ?: [self::UNKNOWN];
    }

    public function hasStatement(Sql $sql): bool
    {
        $writes = self::writes($sql);
        if ($this->callsWritingFunction($sql)) {
            $writes[] = self::UNKNOWN;
        }
        return array_filter($writes, $this->hasWrite(...)) === $writes;
    }

    public function hasEffect(string $effect): bool
    {
        return $this->hasWrite(['', "\$$effect", '']);
    }

    private static function targets(string $write): array
    {
        if (!preg_match(Rules::pattern('written_table'), $write, $match)) {
            return [self::UNKNOWN];
        }
        $unquote = static fn (string $name): string => strtolower(trim($name, '`"[]'));
        $target = static fn (string $column): array
            => array_map($unquote, [$match[1], $match[2], $column]);
        return array_map($target, self::columns($write));
    }

    /** @return list<string> An empty name stands for the whole table. */
    private static function columns(string $write): array
    {
        do {
            $write = preg_replace(Rules::pattern('innermost_brackets'), ' ', $write, count: $count);
        } while ($count > 0);
        preg_match(Rules::pattern('assignments'), $write, $assignments);
        $names = [];
        foreach (explode(',', $assignments[1] ?? '') as $assignment) {
            if (!preg_match(Rules::pattern('assigned_column'), $assignment, $match)) {
                return [''];
            }
            $names[] = $match[1];
        }
        return $names;
    }

    /** @param array{string, string, string} $write */
    private function hasWrite(array $write): bool
    {
        [$schema, $table, $column] = $write;
        foreach ($this->entries as [$allowedSchema, $allowedTable, $allowedColumn]) {
            $isMatch = ($schema === '' || in_array($allowedSchema, ['*', $schema], true))
                && in_array($allowedTable, ['*', $table], true)
                && in_array($allowedColumn, ['*', $column], true);
            if ($isMatch) {
                return true;
            }
        }
        return false;
    }

    private function callsWritingFunction(Sql $sql): bool
    {
        $isMentioned = static fn (string $name): bool => stripos($sql->text, $name) !== false;
        foreach (array_filter($this->functions, $isMentioned) as $name) {
            $call = '~(?<![\w$])' . preg_quote($name, '~') . '["`\]]?\s*\(~i';
            if (preg_match($call, $sql->writeOutline()->text)) {
                return true;
            }
        }
        return false;
    }
}
