<?php

declare(strict_types=1);

namespace Tidings\ReadOnly;

use Closure;
use Tidings\Database\Sql;
use Tidings\Recording\Recording;

/**
 * Keeps a refetch or a login lookup from writing. With `allow_writes = ["users.last_seen"]`:
 *
 *     update users set last_seen = …   runs
 *     insert into drafts …             is recorded without rows, and `Stopped` is thrown instead
 *     nothing catches that             it is neither logged nor shown
 *     the response                     becomes an empty 503, and the recording has `stopped`
 */
final class Barrier
{
    private static bool $isLifted = false;

    /** Runs work whose writes need no entry, such as saving the session. */
    public static function lifted(Closure $work): mixed
    {
        $wasLifted = self::$isLifted;
        self::$isLifted = true;
        try {
            return $work();
        } finally {
            self::$isLifted = $wasLifted;
        }
    }

    /**
     * Call it before the driver gets a script. One that cannot be examined is stopped.
     *
     * @param Closure(): list<Sql> $split Returns its statements.
     * @param Closure(Recording): void $record Adds them as if they had affected no row.
     * @throws Stopped
     */
    public static function checkScript(Closure $split, Closure $record): void
    {
        $recording = Recording::ofRequest();
        if (self::$isLifted || !$recording?->guard->isActive) {
            return;
        }
        $recording->askForAllowance();
        $isForbidden = static fn (Sql $sql): bool
            => !$sql->isRoutine && !$recording->guard->allowance->hasStatement($sql);
        $forbidden = Recording::observe(static fn () => array_filter($split(), $isForbidden));
        if ($forbidden !== []) {
            Recording::observe(static fn () => $record($recording));
            $recording->stop();
        }
    }

    /**
     * Call it before an effect that is no statement: `mail`, `job` or `worker`.
     *
     * @throws Stopped
     */
    public static function checkEffect(string $effect): void
    {
        $recording = Recording::ofRequest();
        if (self::$isLifted || $recording === null) {
            return;
        }
        $guard = $recording->guard;
        $guard->effects[$effect] = true;
        if ($guard->isActive) {
            $recording->askForAllowance();
            if (!$guard->allowance->hasEffect($effect)) {
                $recording->stop();
            }
        }
    }
}
