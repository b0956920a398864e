<?php

declare(strict_types=1);

// Prints how the recorder treats each statement and script of the shared vectors.

use Tidings\Laravel\Database\Lexer;
use Tidings\Laravel\Database\Session;
use Tidings\Laravel\Database\Sql;

foreach (['Lexer', 'Session', 'Sql'] as $class) {
    require __DIR__ . "/../src/Database/$class.php";
}

$vectors = json_decode(file_get_contents(__DIR__ . '/../../sql-vectors.json'));
$lexers = ['postgres' => Lexer::Postgres, 'sqlite' => Lexer::Sqlite];
$results = [];
foreach ($vectors->statements as $vector) {
    $lexer = $lexers[$vector->dialect];
    $sql = new Sql($vector->text, $lexer);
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
foreach ($vectors->scripts as $vector) {
    $results['scripts'][] = array_map(trim(...), $lexers[$vector->dialect]->split($vector->text));
}
echo json_encode($results);
