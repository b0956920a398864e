<?php

declare(strict_types=1);

// The help desk's tickets with Laravel. As under PHP-FPM, each request boots the application.

use Illuminate\Contracts;
use Illuminate\Foundation;
use Illuminate\Http\Request;
use Illuminate\Support\Facades\Auth;
use Illuminate\Support\Facades\Route;

// Debian provides Laravel.
require 'Illuminate/autoload.php';
foreach (['Comment', 'Ticket', 'User'] as $model) {
    require __DIR__ . "/models/$model.php";
}
if (getenv('IS_RECORDED')) {
    // Like Composer's optimised class map, this does not look for the file first.
    spl_autoload_register(static function (string $class): void {
        if (str_starts_with($class, 'Tidings\\')) {
            $folders = ['Tidings\\Laravel\\' => 'src/', 'Tidings\\' => 'core/', '\\' => '/'];
            require dirname(__DIR__, 3) . '/clients/php/' . strtr($class, $folders) . '.php';
        }
    }, prepend: true);
}
if (getenv('FIXED_RECORDING')) {
    require __DIR__ . '/calls.php';
}

foreach (['CONFIG', 'PACKAGES', 'SERVICES'] as $cache) {
    $_SERVER["APP_{$cache}_CACHE"] = getenv('TMPDIR') . "/$cache.php";
}
$app = new Foundation\Application(__DIR__);
$app->useStoragePath(getenv('TMPDIR'));
$app->singleton(Contracts\Http\Kernel::class, Foundation\Http\Kernel::class);
$app->singleton(Contracts\Debug\ExceptionHandler::class, Foundation\Exceptions\Handler::class);

// This is what `artisan config:cache` writes.
if (!is_file($app->getCachedConfigPath())) {
    $config = var_export(require __DIR__ . '/config.php', true);
    file_put_contents($app->getCachedConfigPath(), "<?php return $config;");
}

$app->booted(static function (): void {
    Route::middleware([
        Illuminate\Cookie\Middleware\EncryptCookies::class,
        Illuminate\Cookie\Middleware\AddQueuedCookiesToResponse::class,
        Illuminate\Session\Middleware\StartSession::class,
        Illuminate\View\Middleware\ShareErrorsFromSession::class,
        Illuminate\Foundation\Http\Middleware\VerifyCsrfToken::class,
    ])->group(static function (): void {
        Route::get('/login', static fn (): string => Auth::loginUsingId(1)->username);
        Route::get('/', static function (): mixed {
            $open = Helpdesk\Ticket::where('is_closed', false);
            return view('tickets', [
                'user' => Auth::user(),
                'count' => $open->count(),
                'tickets' => $open->with('author')->withCount('comments')->latest('id')->take(100)
                    ->get(),
            ]);
        });
    });
});

$kernel = $app->make(Contracts\Http\Kernel::class);
$request = Request::capture();
$response = $kernel->handle($request);
// The recorder adds this header too. Without it, the client would wait for the end of the script.
$response->headers->set('Content-Length', (string) strlen($response->getContent()));
$kernel->terminate($request, $response->send());
