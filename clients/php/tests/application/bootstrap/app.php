<?php

declare(strict_types=1);

use Illuminate\Contracts;
use Illuminate\Foundation;
use Illuminate\Foundation\Bootstrap\BootProviders;
use Illuminate\Foundation\Bootstrap\LoadConfiguration;
use Illuminate\Support\Facades\DB;

$storage = getenv('TMPDIR');
foreach (['CONFIG', 'PACKAGES', 'SERVICES'] as $cache) {
    $_SERVER["APP_{$cache}_CACHE"] = "$storage/$cache.php";
}

// Debian has no Livewire, and the package only checks that this class exists, and its version.
if (getenv('LIVEWIRE_VERSION')) {
    class_alias(Foundation\Application::class, 'Livewire\Mechanisms\HandleRequests\HandleRequests');
    $packages = new class {
        public static function isInstalled(string $package): bool
        {
            return $package === 'livewire/livewire';
        }

        public static function getVersion(): string
        {
            return getenv('LIVEWIRE_VERSION');
        }
    };
    class_alias($packages::class, 'Composer\InstalledVersions');
}

$app = new Foundation\Application(dirname(__DIR__));
$app->useStoragePath($storage);
$app->singleton(Contracts\Http\Kernel::class, Foundation\Http\Kernel::class);
$app->singleton(Contracts\Console\Kernel::class, Foundation\Console\Kernel::class);
$app->singleton(Contracts\Debug\ExceptionHandler::class, Foundation\Exceptions\Handler::class);

$app->afterBootstrapping(LoadConfiguration::class, static function () use ($storage): void {
    $url = getenv('DATABASE_URL');
    $database = str_starts_with($url, 'sqlite:')
        ? ['driver' => 'sqlite', 'database' => substr($url, strlen('sqlite:'))]
        : ['url' => $url];
    // The scenarios expect the count of an update to include unchanged rows.
    $counting = str_starts_with($url, 'mysql:') ? [PDO::MYSQL_ATTR_FOUND_ROWS => true] : [];
    config([
        'auth.defaults.guard' => 'web',
        'auth.guards.web' => ['driver' => 'session', 'provider' => 'users'],
        'auth.guards.member' => ['driver' => 'session', 'provider' => 'members'],
        'auth.providers.members' => ['driver' => 'database', 'table' => 'members'],
        'auth.providers.users' => ['driver' => 'database', 'table' => 'users'],
        'cache' => ['default' => 'database', 'stores' => [
            'database' => ['driver' => 'database', 'table' => 'cache'],
            'file' => ['driver' => 'file', 'path' => "$storage/cache"],
        ]],
        'database' => ['default' => 'main', 'connections' => [
            'main' => $database + ['options' => $counting],
            'manual' => $database + ['options' => [PDO::ATTR_AUTOCOMMIT => false]],
            'other' => ['driver' => 'sqlite', 'database' => ':memory:'],
            'persistent' => $database + ['options' => [PDO::ATTR_PERSISTENT => true]],
            'split' => $database + ['read' => ['timezone' => 'Asia/Tokyo'], 'write' => []],
        ]],
        'logging' => ['default' => 'file', 'channels' => [
            'file' => ['driver' => 'single', 'path' => "$storage/laravel.log"],
        ]],
        'mail' => ['default' => 'array', 'from' => ['address' => 'a@a.test', 'name' => 'A']],
        'mail.mailers.array.transport' => 'array',
        'queue' => ['default' => 'file', 'connections' => [
            'file' => ['driver' => 'file'],
            'sync' => ['driver' => 'sync'],
        ]],
        'session' => [
            'cookie' => 'session',
            'domain' => null,
            'driver' => getenv('SESSION_DRIVER') ?: 'file',
            'encrypt' => false,
            'expire_on_close' => false,
            'files' => $storage,
            'lifetime' => 120,
            'lottery' => [0, 1],
            'path' => '/',
            'secure' => false,
            'table' => 'sessions',
        ],
        'view' => ['paths' => [dirname(__DIR__)], 'compiled' => $storage],
    ]);
});

$app->afterBootstrapping(BootProviders::class, static function (): void {
    if (request()->is('boot')) {
        abort_if(request()->has('refuse'), 403);
        request()->has('write') ? DB::table('visits')->delete() : DB::table('visits')->count();
    }
    require __DIR__ . '/../routes.php';
    if (getenv('LIVEWIRE_DIR')) {
        require __DIR__ . '/../livewire/setup.php';
    }
});

return $app;
