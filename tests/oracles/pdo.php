<?php

// Runs each line's statements through PDO, and prints their rows, with null for an error.

$connections = [];
while ($line = fgets(STDIN)) {
    $results = [];
    foreach (json_decode($line) as [$settings, $prepares, $sql, $params]) {
        if (!isset($connections[$settings])) {
            $connections[$settings] = new PDO($argv[1], 'root');
            $connections[$settings]->exec($settings);
        }
        $connections[$settings]->setAttribute(PDO::ATTR_EMULATE_PREPARES, !$prepares);
        try {
            $statement = $connections[$settings]->prepare($sql);
            foreach ($params as $index => $value) {
                $type = is_int($value) ? PDO::PARAM_INT : PDO::PARAM_STR;
                $statement->bindValue($index + 1, $value, $type);
            }
            $statement->execute();
            $results[] = $statement->fetchAll(PDO::FETCH_NUM);
        } catch (PDOException) {
            $results[] = null;
        }
    }
    echo json_encode($results, JSON_INVALID_UTF8_SUBSTITUTE), "\n";
}
