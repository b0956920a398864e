<?php

declare(strict_types=1);

// The classes with which the routes send mail and notifications, and queue jobs.

// phpcs:disable PSR1.Classes.ClassDeclaration.MultipleClasses

namespace Tidings\Tests;

use Closure;
use Illuminate\Bus\Queueable;
use Illuminate\Contracts\Queue\ShouldBeUnique;
use Illuminate\Contracts\Queue\ShouldQueue;
use Illuminate\Http\Request;
use Illuminate\Notifications\Notification;
use Illuminate\Queue\Connectors\ConnectorInterface;
use Illuminate\Queue\NullQueue;
use Illuminate\Support\Facades\DB;

/** A queue, its connector and a channel for notifications. It notes what it gets in a file. */
final class Receiver extends NullQueue implements ConnectorInterface
{
    public static function receive(): bool
    {
        return (bool) file_put_contents(storage_path('effects'), "received\n", FILE_APPEND);
    }

    public function connect(array $config): self
    {
        return $this;
    }

    public function push($job, $data = '', $queue = null): bool
    {
        return $this->createPayload($job, $queue, $data) && self::receive();
    }

    public function send(): void
    {
        self::receive();
    }
}

class Job implements ShouldQueue
{
    use Queueable;

    public function handle(): void
    {
        Receiver::receive();
    }
}

final class UniqueJob extends Job implements ShouldBeUnique
{
    public function uniqueVia(): object
    {
        return cache()->store('file');
    }
}

final class Notice extends Notification
{
    public function via(): array
    {
        return [Receiver::class];
    }
}

/** Writes after the response. */
final class Tracking
{
    public function handle(Request $request, Closure $next): mixed
    {
        return $next($request);
    }

    public function terminate(Request $request): void
    {
        if ($request->is('*/middleware')) {
            DB::table('visits')->update(['secret' => 'written']);
        }
    }
}
