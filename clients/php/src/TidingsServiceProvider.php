<?php

declare(strict_types=1);

namespace Tidings\Laravel;

use Illuminate\Contracts\Http\Kernel;
use Illuminate\Foundation\Http\Events\RequestHandled;
use Illuminate\Routing\Events\RouteMatched;
use Illuminate\Support\ServiceProvider;
use Illuminate\View\Compilers\BladeCompiler;
use Tidings\Laravel\Database\Listener;
use Tidings\Laravel\Recording\Recorder;
use Tidings\Laravel\Recording\Store;
use Tidings\Laravel\Recording\Visit;

/** Adds the middleware, the listeners and `@tidingsScript`. */
final class TidingsServiceProvider extends ServiceProvider
{
    public function register(): void
    {
        $this->mergeConfigFrom(__DIR__ . '/../config/tidings.php', 'tidings');
        $store = new Store($this->app->storagePath() . '/framework/cache');
        $this->app->instance(Store::class, $store);
        $this->app->singleton(Recorder::class, static fn (): Recorder => new Recorder(
            $store,
            Settings::urls(),
            Settings::token(),
            Settings::timeoutS(),
        ));

        $events = $this->app->make('events');
        (new Listener($store))->subscribe($events);
        $events->listen(RequestHandled::class, LiveMiddleware::markRefetch(...));
        $events->listen(RouteMatched::class, Writes::observeSession(...));
        $events->listen(RouteMatched::class, static function (RouteMatched $event): void {
            Visit::current()?->noteRoute($event->route->uri());
        });

        // Other providers can read for this request while they boot, before any middleware runs.
        $isWorker = $this->app->runningInConsole() || isset($_SERVER['LARAVEL_OCTANE']);
        if (!$isWorker && $this->app->bound('request')) {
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
}
