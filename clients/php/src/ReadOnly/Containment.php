<?php

declare(strict_types=1);

namespace Tidings\Laravel\ReadOnly;

use Closure;
use Illuminate\Contracts\Debug\ExceptionHandler;
use Illuminate\Contracts\Http\Kernel;
use Illuminate\Http\Response as LaravelResponse;
use Symfony\Component\HttpFoundation\Response;
use Symfony\Component\HttpFoundation\StreamedResponse;
use Tidings\Http\Shutdown;
use Tidings\Laravel\LiveMiddleware;
use Tidings\Laravel\Recording\Visit;
use Tidings\Laravel\Reload;
use Tidings\ReadOnly\StoppedResponse;

/**
 * Keeps the stop of one request from the application. Laravel catches no exception after it has
 * the response, so one would skip the remaining callbacks, and make Octane restart its worker.
 */
final class Containment
{
    /** @var array<string, ?object> The shared instance, if any, of each replaced binding. */
    private array $originals = [];

    public function __construct(private readonly Visit $visit)
    {
    }

    public function silenceHandler(): void
    {
        $respond = fn (): Response => $this->stoppedResponse([]);
        $silence = static fn (ExceptionHandler $handler): SilentHandler
            => new SilentHandler($handler, $respond);
        $this->replace(ExceptionHandler::class, $silence);
    }

    /** Takes the application's response, and returns the one to send. */
    public function guardResponse(Response $response): Response
    {
        $this->containTerminableMiddleware();
        if ($this->visit->guard->isStopped) {
            return $this->stoppedResponse($response->headers->all());
        }
        if ($response instanceof StreamedResponse) {
            $stream = (fn (): mixed => $this->callback)->call($response);
            $response->setCallback(function () use ($stream): void {
                $this->visit->guard->contain($stream(...));
                $this->replaceUnsentResponse();
            });
        }
        return $response;
    }

    /** @param callable $last Our own callback, which stays as it is. */
    public static function containCallbacks(callable $last): void
    {
        $contain = static fn (mixed $callback): mixed
            => $callback === $last || $callback instanceof Contained
                ? $callback
                : new Contained($callback);
        (function () use ($contain): void {
            $this->terminatingCallbacks = array_map($contain, $this->terminatingCallbacks);
        })->call(app());
    }

    /** For a stop after the middleware has returned. A worker sends its headers by itself. */
    public function replaceUnsentResponse(): void
    {
        $isPossible = $this->visit->guard->isStopped && !Visit::isInWorker();
        if ($isPossible && $this->replacement()->replaceHeaders()) {
            Shutdown::endBuffers(ob_end_clean(...));
        }
    }

    /** A worker can use the same container for the next request. */
    public function restore(): void
    {
        foreach ($this->originals as $abstract => $original) {
            $original === null
                ? app()->forgetInstance($abstract)
                : app()->instance($abstract, $original);
        }
        $this->originals = [];
    }

    private function replacement(): StoppedResponse
    {
        $isReload = $this->visit->request->attributes->has(Reload::ATTRIBUTE);
        return new StoppedResponse($this->visit->id(), $isReload);
    }

    private function stoppedResponse(array $original): Response
    {
        $replacement = $this->replacement();
        $headers = $replacement->headers($original) + ['Content-Length' => '0'];
        return new LaravelResponse('', $replacement->status, $headers);
    }

    private function containTerminableMiddleware(): void
    {
        $route = $this->visit->request->route();
        $entries = [
            ...(fn (): array => $this->middleware)->call(app(Kernel::class)),
            ...$route === null ? [] : app('router')->gatherRouteMiddleware($route),
        ];
        foreach (array_filter($entries, is_string(...)) as $entry) {
            [$class] = explode(':', $entry);
            if ($class !== LiveMiddleware::class && method_exists($class, 'terminate')) {
                $this->replace($class, static fn (object $inner): object => new Contained($inner));
            }
        }
    }

    /** @param Closure(object): object $wrap */
    private function replace(string $abstract, Closure $wrap): void
    {
        if (!array_key_exists($abstract, $this->originals)) {
            $original = app($abstract);
            $this->originals[$abstract] = app()->isShared($abstract) ? $original : null;
            app()->instance($abstract, $wrap($original));
        }
    }
}
