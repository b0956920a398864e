<?php

declare(strict_types=1);

namespace Tidings\Laravel;

use Illuminate\Cache\Events\CacheHit;
use Illuminate\Concurrency\ConcurrencyManager;
use Illuminate\Contracts\Http\Kernel;
use Illuminate\Database\Connectors\MariaDbConnector;
use Illuminate\Database\Connectors\MySqlConnector;
use Illuminate\Database\Connectors\PostgresConnector;
use Illuminate\Database\Connectors\SQLiteConnector;
use Illuminate\Database\Events\SchemaDumped;
use Illuminate\Foundation\Http\Events\RequestHandled;
use Illuminate\Routing\Events\RouteMatched;
use Illuminate\Support\Facades\Log;
use Illuminate\Support\ServiceProvider;
use Illuminate\View\Compilers\BladeCompiler;
use Tidings\Laravel\Database\CountingConnector;
use Tidings\Laravel\Database\Listener;
use Tidings\Laravel\Database\Sessions;
use Tidings\Laravel\ReadOnly\Effects;
use Tidings\Laravel\Recording\Visit;
use Tidings\Laravel\Session\Watcher;
use Tidings\Recording\Recorder;
use Tidings\Recording\Recording;
use Tidings\Recording\Store;

/** Adds the middleware, the listeners and `@tidingsScript`. Tests record only with TIDINGS_URL. */
final class TidingsServiceProvider extends ServiceProvider
{
    public function register(): void
    {
        $this->mergeConfigFrom(__DIR__ . '/../config/tidings.php', 'tidings');
        if (Settings::isEnabled()) {
            $this->wrapDrivers();
        }
        $log = static fn (string $level, string $message): mixed => Log::log($level, $message);
        $store = new Store($this->app->storagePath() . '/framework/cache', $log);
        $this->app->instance(Store::class, $store);
        $this->app->singleton(Recorder::class, static fn (): Recorder
            => new Recorder($store, Settings::current()));
        Recording::resolveWith(Visit::latest(...));

        $events = $this->app->make('events');
        $sessions = $this->app->instance(Sessions::class, new Sessions($store));
        (new Listener($sessions))->subscribe($events);
        Effects::subscribe($events);
        $events->listen(CacheHit::class, Caches::onHit(...));
        $events->listen(SchemaDumped::class, SchemaDump::filter(...));
        $events->listen(RequestHandled::class, LiveMiddleware::markRefetch(...));
        $events->listen(RouteMatched::class, Writes::observeSession(...));
        $events->listen(RouteMatched::class, static function (RouteMatched $event): void {
            Visit::latest()?->noteRoute($event->route->uri());
        });
        $events->listen(RouteMatched::class, Watcher::attach(...));

        // Other providers can read for this request while they boot, before any middleware runs.
        if (!Visit::isInWorker() && $this->app->bound('request')) {
            Visit::begin($this->app->make('request'));
        }
    }

    public function boot(): void
    {
        $this->callAfterResolving(Kernel::class, static function (Kernel $kernel): void {
            $kernel->prependMiddleware(LiveMiddleware::class);
        });
        $this->callAfterResolving('blade.compiler', static function (BladeCompiler $blade): void {
            $blade->directive('tidingsScript', static function (string $nonce): string {
                return '<?php echo \\' . Tidings::class . "::script($nonce); ?>";
            });
        });
    }

    /** The application's own connectors take precedence. */
    private function wrapDrivers(): void
    {
        $connectors = [
            'mysql' => MySqlConnector::class,
            'pgsql' => PostgresConnector::class,
            'sqlite' => SQLiteConnector::class,
            // Before Laravel 11, only a package can have added this driver.
            ...class_exists(MariaDbConnector::class) ? ['mariadb' => MariaDbConnector::class] : [],
        ];
        foreach ($connectors as $driver => $class) {
            $this->app->bindIf("db.connector.$driver", static fn (): CountingConnector
                => new CountingConnector(new $class()));
        }
        // The manager rebinds its closure, which therefore cannot be static.
        $this->app->extend(ConcurrencyManager::class, fn (object $manager): object
            => $manager->extend('process', fn (): object => app(ObservedProcessDriver::class)));
    }
}
