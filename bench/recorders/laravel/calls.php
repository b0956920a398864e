<?php

declare(strict_types=1);

// The floor of a recorder that uses curl: it makes the two calls, and records nothing.

$curl = curl_init();
$call = static function (string $method, string $path, string $body) use ($curl): string {
    curl_setopt_array($curl, [
        CURLOPT_URL => getenv('TIDINGS_URL') . "/v1/recordings$path",
        CURLOPT_CUSTOMREQUEST => $method,
        CURLOPT_POSTFIELDS => $body,
        CURLOPT_HTTPHEADER => [
            'Authorization: Bearer ' . getenv('TIDINGS_TOKEN'),
            'Content-Type: application/json',
            'Expect:',
        ],
        CURLOPT_RETURNTRANSFER => true,
        CURLOPT_FAILONERROR => true,
        CURLOPT_PROXY => '',
    ]);
    return curl_exec($curl);
};
$id = json_decode($call('POST', '', '{"name":"/"}'))->id;
header("Tidings-Recording: $id");
register_shutdown_function(static function () use ($call, $id): void {
    flush();
    $call('PUT', "/$id", getenv('FIXED_RECORDING'));
});
