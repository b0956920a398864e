<?php

declare(strict_types=1);

namespace Tidings\Laravel\ReadOnly;

use Closure;
use Illuminate\Bus\DebounceLock;
use Illuminate\Contracts\Cache\Repository;
use Illuminate\Contracts\Events\Dispatcher;
use Illuminate\Mail\Events\MessageSending;
use Illuminate\Notifications\Events\NotificationSending;
use Illuminate\Queue\CallQueuedHandler;
use Illuminate\Queue\Queue;
use ReflectionProperty;
use Tidings\ReadOnly\Barrier;
use Tidings\ReadOnly\Stopped;

/** Checks each mail, notification and job before it leaves the process. */
final class Effects
{
    // These send a notification with a statement or a job, which is checked by itself.
    private const INDIRECT_CHANNELS = ['broadcast', 'database'];
    // These run a job within the request.
    private const INLINE_DRIVERS = ['deferred', 'sync'];

    private static ?Closure $onPayload = null;

    public static function subscribe(Dispatcher $events): void
    {
        $events->listen(MessageSending::class, static fn () => Barrier::checkEffect('mail'));
        $events->listen(NotificationSending::class, self::onNotification(...));
        app()->afterResolving('queue', self::observeQueues(...));
    }

    /** Unlike the event `JobQueueing`, this also precedes batches, and exists in Laravel 8. */
    private static function observeQueues(): void
    {
        // The list is static, and so outlives an application in Octane or in tests.
        self::$onPayload ??= self::onPayload(...);
        $callbacks = (new ReflectionProperty(Queue::class, 'createPayloadCallbacks'))->getValue();
        if (!in_array(self::$onPayload, $callbacks, true)) {
            Queue::createPayloadUsing(self::$onPayload);
        }
    }

    private static function onNotification(NotificationSending $event): void
    {
        if (!in_array($event->channel, self::INDIRECT_CHANNELS, true)) {
            Barrier::checkEffect('mail');
        }
    }

    private static function onPayload(?string $connection, mixed $queue, array $payload): array
    {
        $driver = config("queue.connections.$connection.driver");
        if (!in_array($driver, self::INLINE_DRIVERS, true)) {
            try {
                Barrier::checkEffect('job');
            } catch (Stopped $stopped) {
                self::releaseLocks($payload['data']['command'] ?? null);
                throw $stopped;
            }
        }
        return [];
    }

    /** A unique or debounced job has taken its lock by now, which would discard other jobs. */
    private static function releaseLocks(mixed $job): void
    {
        $release = fn () => $this->ensureUniqueJobLockIsReleased($job);
        $release->call(app(CallQueuedHandler::class));
        if (!empty($job->debounceOwner)) {
            (new DebounceLock(app(Repository::class)))->release($job, $job->debounceOwner);
        }
    }
}
