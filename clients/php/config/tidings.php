<?php

declare(strict_types=1);

// Only this file reads the environment, which is empty after `artisan config:cache`.
return [
    'url' => env('TIDINGS_URL'),
    'public_url' => env('TIDINGS_PUBLIC_URL'),
    'routes' => env('TIDINGS_ROUTES'),
    'post_reads' => env('TIDINGS_POST_READS'),
    'token' => env('TIDINGS_TOKEN'),
    'timeout_s' => env('TIDINGS_TIMEOUT_S'),
];
