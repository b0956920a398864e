<?php

declare(strict_types=1);

// The settings for production, with a persistent connection and sessions in files.

$storage = getenv('TMPDIR');
$isRecorded = (bool) getenv('IS_RECORDED');

return [
    'app' => [
        'env' => 'production',
        'key' => str_repeat('k', 32),
        'cipher' => 'AES-256-CBC',
        'timezone' => 'UTC',
        'providers' => [
            Illuminate\Auth\AuthServiceProvider::class,
            Illuminate\Cache\CacheServiceProvider::class,
            Illuminate\Cookie\CookieServiceProvider::class,
            Illuminate\Database\DatabaseServiceProvider::class,
            Illuminate\Encryption\EncryptionServiceProvider::class,
            Illuminate\Filesystem\FilesystemServiceProvider::class,
            Illuminate\Foundation\Providers\FoundationServiceProvider::class,
            Illuminate\Hashing\HashServiceProvider::class,
            Illuminate\Session\SessionServiceProvider::class,
            Illuminate\View\ViewServiceProvider::class,
            ...$isRecorded ? [Tidings\Laravel\TidingsServiceProvider::class] : [],
        ],
    ],
    'auth' => [
        'defaults' => ['guard' => 'web'],
        'guards' => ['web' => ['driver' => 'session', 'provider' => 'users']],
        'providers' => ['users' => ['driver' => 'eloquent', 'model' => Helpdesk\User::class]],
    ],
    'database' => ['default' => 'main', 'connections' => [
        'main' => ['url' => getenv('DATABASE_URL'), 'options' => [PDO::ATTR_PERSISTENT => true]],
    ]],
    'logging' => ['default' => 'errorlog', 'channels' => ['errorlog' => ['driver' => 'errorlog']]],
    'session' => [
        'cookie' => 'session',
        'domain' => null,
        'driver' => 'file',
        'encrypt' => false,
        'expire_on_close' => false,
        'files' => $storage,
        'lifetime' => 120,
        'lottery' => [0, 1],
        'path' => '/',
        'secure' => false,
    ],
    'tidings' => $isRecorded ? require dirname(__DIR__, 3) . '/clients/php/config/tidings.php' : [],
    'view' => ['paths' => [__DIR__], 'compiled' => $storage],
];
