<?php

declare(strict_types=1);

// Prints how the recorder treats each statement, script, variable and policy of the shared vectors.

use Tidings\Database\Dialect;
use Tidings\Database\Lexer;
use Tidings\Database\Session;
use Tidings\Database\Sql;
use Tidings\Http\Csp;
use Tidings\ReadOnly\Allowance;
use Tidings\Recording\Store;
use Tidings\Settings;

require __DIR__ . '/../autoload.php';

$read = static fn (string $name): object
    => json_decode(file_get_contents(__DIR__ . "/../../$name"));
$dialects = [
    'mysql' => Dialect::Mysql,
    'postgres' => Dialect::Postgres,
    'sqlite' => Dialect::Sqlite,
];
$lexer = static fn (object $vector): Lexer
    => Lexer::of($dialects[$vector->dialect], $vector->sql_mode ?? '');

$vectors = $read('sql-vectors.json');
$results = [];
foreach ([...$vectors->statements, ...$vectors->mysql->statements] as $vector) {
    $sql = new Sql($vector->text, $lexer($vector));
    $results['statements'][] = [
        'kind' => $sql->isControl() ? 'control' : ($sql->isRead() ? 'read' : 'write'),
        'effect' => match (true) {
            $sql->endsTransaction() => 'transaction_end',
            Session::isChangedBy($sql) => 'changed',
            default => 'none',
        },
        'outline' => $sql->writeOutline()->text,
    ];
}
foreach ([...$vectors->scripts, ...$vectors->mysql->scripts] as $vector) {
    $results['scripts'][] = array_map(trim(...), $lexer($vector)->split($vector->text));
}
foreach ($vectors->writes as $vector) {
    $results['writes'][] = Allowance::writes(new Sql($vector->text, $lexer($vector)));
}
foreach ($vectors->sequences as $vector) {
    $pdo = new PDO('sqlite::memory:');
    $session = new Session(Store::temporary(), $pdo, 'sequence', isShared: false);
    foreach ($vector->statements as $text) {
        $sql = new Sql($text, Lexer::of(Dialect::Postgres));
        if ($sql->endsTransaction() || Session::isChangedBy($sql)) {
            $session->note($sql, []);
        }
    }
    $results['sequences'][] = $session->describe($pdo)['changed'] ?? false;
}

$properties = [
    'TIDINGS_URL' => 'urls',
    'TIDINGS_PUBLIC_URL' => 'publicUrl',
    'TIDINGS_TOKEN' => 'token',
    'TIDINGS_TIMEOUT_S' => 'timeoutS',
    'TIDINGS_ROUTES' => 'routes',
];
foreach ($read('settings-vectors.json')->variables as $name => $cases) {
    foreach ($cases as $vector) {
        putenv("$name=$vector->text");
        $settings = Settings::fromEnvironment();
        $results['variables'][$name][] = [
            'value' => $settings->{$properties[$name]},
            'warnings' => array_values($settings->warnings),
        ];
        putenv($name);
    }
}

$policies = $read('csp-vectors.json');
foreach ($policies->groups as $name => $cases) {
    foreach ($cases as $vector) {
        $case = (array) $vector + (array) $policies->defaults;
        $csp = new Csp($case['server'], $case['host']);
        $results['policies'][$name][] = $csp->fixes($case['policy'], $case['nonce']);
    }
}
echo json_encode($results);
