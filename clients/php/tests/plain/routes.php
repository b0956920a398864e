<?php

declare(strict_types=1);

$missing = static function (): never {
    http_response_code(404);
    exit;
};

$run = static function (string $sql, ?array $params = null) use ($db): PDOStatement {
    $statement = $db->prepare($sql);
    $statement->execute($params);
    return $statement;
};

$readTeam = static function ($id, string $filter = '', array $values = []) use ($db, $missing) {
    $team = $db->prepare('select name from teams where id = :id');
    $team->bindParam('id', $boundId, PDO::PARAM_INT);
    $boundId = $id;
    $team->execute();
    $name = $team->fetchAll(PDO::FETCH_COLUMN)[0] ?? $missing();
    $notes = $db->prepare("select title from notes where team_id = ? $filter order by id");
    foreach ([(int) $id, ...$values] as $index => $value) {
        $types = ['bool' => PDO::PARAM_BOOL, 'int' => PDO::PARAM_INT, 'string' => PDO::PARAM_STR];
        $notes->bindValue($index + 1, $value, $types[get_debug_type($value)]);
    }
    $notes->execute();
    return ['name' => $name, 'titles' => $notes->fetchAll(PDO::FETCH_COLUMN)];
};

$transaction = static function (Closure $work) use ($db): mixed {
    $db->beginTransaction();
    $result = $work();
    $db->commit();
    return $result;
};

return [
    'missing' => $missing,
    'account' => require __DIR__ . '/account.php',
    'teams' => $readTeam,
    'search' => static fn (): array
        => $readTeam(json_decode(file_get_contents('php://input'))->team),
    'transaction' => static fn (string $id): array => $transaction(static fn () => $readTeam($id)),
    'stream' => static function (string $id) use ($readTeam): string {
        echo ' ';
        flush();
        return json_encode($readTeam($id));
    },
    'error' => static fn (string $id): never => throw new RuntimeException($readTeam($id)['name']),
    'caught' => static function (string $id) use ($run, $transaction): array {
        try {
            $sql = 'select title from drafts where id = ?';
            return ['title' => $transaction(static fn () => $run($sql, [$id])->fetchColumn())];
        } catch (PDOException) {
            return ['title' => null];
        }
    },
    'many' => static function (string $id) use ($db, $readTeam): array {
        $note = $db->prepare('select * from notes where id = ?');
        foreach (range(1, 1100) as $noteId) {
            $note->execute([$noteId]);
        }
        return $readTeam($id);
    },
    'values' => static fn (string $id): array => $readTeam(
        $id,
        'and title not in (?, ?) and (is_done = ? or created_at = ?)',
        ['it\'s ? $1 %s :a é', 'x', true, '2020-01-02 03:04:05'],
    ),
    'write' => static function (string $id) use ($run, $readTeam): array {
        $run('update visits set secret = :secret where id = 1', ['secret' => 'hunter2']);
        return $readTeam($id);
    },
    'literal' => static function (string $id) use ($db, $readTeam): array {
        $db->exec("update counters set label = 'hunter2' /* hunter2 */ where id <= 70002");
        $db->query("update counters set label = 'hunter2' /* hunter2 */ where id <= 70003");
        $db->exec('delete from counters where id = 0');
        return $readTeam($id);
    },
    'outlived' => static function (string $id) use ($db, $readTeam): array {
        $run = isset($_GET['own']) ? Tidings\Live::record(...) : $db->query(...);
        // An object that a destructor creates is destroyed after the recorder's.
        Tidings\Http\Shutdown::last(static fn (): object => $GLOBALS['last'] = new class ($run) {
            public function __construct(private readonly Closure $run)
            {
            }

            public function __destruct()
            {
                ($this->run)($_GET['sql']);
            }
        });
        return $readTeam($id);
    },
    'late' => static function (string $id) use ($db, $readTeam): array {
        register_shutdown_function(Tidings\Http\Shutdown::endBuffers(...), ob_end_flush(...));
        register_shutdown_function($db->exec(...), 'delete from counters where id = 0');
        return $readTeam($id);
    },
    'run' => static function (string $hex) use ($db, $transaction, $readTeam): array|string {
        if (isset($_GET['stream'])) {
            echo ' ';
            flush();
        }
        try {
            $transaction(static fn (): array => $db->query(hex2bin($hex))->fetchAll());
        } catch (Throwable $error) {
            isset($_GET['caught']) ? $db->rollBack() : throw $error;
        }
        return isset($_GET['stream']) ? json_encode($readTeam(70001)) : $readTeam(70001);
    },
    'effect' => static function () use ($readTeam): array {
        Tidings\Live::beforeMail();
        file_put_contents(sys_get_temp_dir() . '/effects', "sent\n", FILE_APPEND);
        return $readTeam(70001);
    },
    'own' => static function (string $hex): array {
        $sql = static fn (int $number): string => str_replace('NUMBER', "$number", hex2bin($hex));
        return array_map(Tidings\Live::record(...), array_unique(array_map($sql, range(1, 1005))));
    },
    'undone' => static function (string $id) use ($db, $transaction, $readTeam): array {
        $committed = 'update counters set views = views where id <= 70002';
        $transaction(static fn (): int => $db->exec($committed));
        array_map($db->exec(...), ['begin', "update counters set label = ''", 'rollback']);
        $undone = ['savepoint a', 'delete from counters', 'rollback to savepoint a'];
        $transaction(static fn (): array => array_map($db->exec(...), $undone));
        return $readTeam($id);
    },
    'refused' => static function (string $id) use ($db, $readTeam): array {
        array_map($db->exec(...), ['begin', "update counters set label = ''", 'rollback']);
        try {
            return [$db->exec("insert into visits values (1, '')")];
        } catch (PDOException) {
            return $readTeam($id);
        }
    },
    'partly' => static function (string $id) use ($db, $transaction, $readTeam): array {
        $undone = ['savepoint a', 'delete from counters', 'rollback to savepoint a'];
        $transaction(static fn (): array => array_map($db->exec(...), $undone));
        return $readTeam($id);
    },
    'counted' => static function (string $id) use ($db, $run): array {
        $run('update counters set views = views + 1 where id = ?', [$id]);
        $sql = 'select views, label from counters where id = ' . (int) $id;
        return $db->query($sql, PDO::FETCH_ASSOC)->fetchAll()[0];
    },
    'tenant' => static fn (string $id): array
        => $transaction(static function () use ($db, $readTeam, $id): array {
            $db->exec('SET LOCAL search_path = tenant, public');
            return $readTeam($id);
        }),
    'page' => static function (string $id) use ($readTeam): void {
        if (isset($_GET['header'])) {
            header("$_GET[header]: $_GET[value]");
        }
        $name = $readTeam($id)['name'];
        require __DIR__ . '/page.phtml';
    },
    'fragment' => static function (string $id) use ($readTeam): string {
        header('Content-Type: text/vnd.turbo-stream.html');
        return $readTeam($id)['name'];
    },
    'report' => static fn (string $id): string
        => "<!doctype html><html><body>{$readTeam($id)['name']}</body></html>",
];
