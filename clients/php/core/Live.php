<?php

declare(strict_types=1);

namespace Tidings;

use InvalidArgumentException;
use SessionHandlerInterface;
use Tidings\Database\Dialect;
use Tidings\Http\Exchange;
use Tidings\Http\Request;
use Tidings\ReadOnly\Barrier;
use Tidings\Recording\OwnLayer;
use Tidings\Recording\Recording;
use Tidings\Recording\Store;

/** What an application without Laravel can call. */
final class Live
{
    private static ?Exchange $exchange = null;

    /**
     * Call it before the request's first statement, output or session. It does nothing on the
     * command line, or a second time. If the request is for the loader, it responds and exits.
     *
     * Each argument overrides a variable, as `$postReads` does `TIDINGS_POST_READS`.
     *
     * @param string|list<string>|null $routes
     * @param string|list<string>|null $postReads
     * @param string|list<string>|null $url
     * @param string|null $entryPath A path by which browsers reach a script that makes this call.
     */
    public static function start(
        string|array|null $routes = null,
        string|array|null $postReads = null,
        string|array|null $url = null,
        ?string $publicUrl = null,
        #[\SensitiveParameter] ?string $token = null,
        ?float $timeoutS = null,
        ?string $entryPath = null,
    ): void {
        if (self::$exchange !== null || PHP_SAPI === 'cli' || !isset($_SERVER['REQUEST_METHOD'])) {
            return;
        }
        if (isset($_SERVER['FRANKENPHP_WORKER'])) {
            Store::temporary()->warnOnce(
                'pages are served, but are not live, because a worker would give later requests '
                . "the first one's recording; run FrankenPHP in its classic mode",
            );
            return;
        }
        $settings = Settings::fromEnvironment([
            'routes' => $routes,
            'post_reads' => $postReads,
            'url' => $url,
            'public_url' => $publicUrl,
            'token' => $token,
            'timeout_s' => $timeoutS,
        ]);
        self::$exchange = new Exchange(new Request($_SERVER, $_COOKIE), $settings, $entryPath);
        self::$exchange->begin();
    }

    /**
     * Returns the HTML that makes the page live, which is empty unless it can be.
     *
     * @param string|null $nonce By default, that of the response's Content-Security-Policy.
     * @param int|string|null $user The signed-in user. Omit it if a cache shares the page.
     */
    public static function script(?string $nonce = null, int|string|null $user = null): string
    {
        return self::$exchange?->tag($nonce, $user === null ? null : (string) $user) ?? '';
    }

    /**
     * Adds a statement of mysqli or another layer. Outside a recording, it does nothing.
     *
     * @param array<int|string, mixed> $params The values of `?`, `:name` or `$1`.
     * @param int|null $rows The rows that a write has affected, unless it can be rolled back.
     * @param string|null $driver `mysql`, `pgsql` or `sqlite`. By default, it is guessed.
     * @param bool $isRoutine True for a write of a cache, which needs no entry in `allow_writes`.
     */
    public static function record(
        string $sql,
        ?array $params = null,
        ?int $rows = null,
        ?string $driver = null,
        bool $isRoutine = false,
    ): void {
        $recording = Recording::active();
        $dialect = Dialect::ofDriver($driver);
        if (!$isRoutine) {
            Recording::observe(static fn () => OwnLayer::noteOutcome($sql, $rows, $dialect));
        }
        Recording::observe(static fn () => $recording?->ownLayer
            ->add($recording, $sql, $params ?? [], $rows, $dialect, $isRoutine));
    }

    /**
     * Call it before your own layer runs a statement. In a refetch, it throws an `Error` if that
     * is a write which Tidings has not allowed. Let that end the request.
     *
     * @param string|null $driver As for `record`.
     */
    public static function beforeStatement(string $sql, ?string $driver = null): void
    {
        $dialect = Dialect::ofDriver($driver);
        Barrier::checkScript(
            static fn (): array => OwnLayer::split($sql, $dialect),
            static fn (Recording $recording)
                => $recording->ownLayer->add($recording, $sql, [], 0, $dialect),
        );
    }

    /** Like `beforeStatement`, before you send mail. */
    public static function beforeMail(): void
    {
        Barrier::checkEffect('mail');
    }

    /**
     * Makes the current page refetch after any write to these tables, and at this age.
     *
     * @param string|list<string> $tables
     */
    public static function follow(string|array $tables = [], ?int $maxAgeS = null): void
    {
        if ($maxAgeS !== null && $maxAgeS < 1) {
            throw new InvalidArgumentException("maxAgeS must be positive, found $maxAgeS");
        }
        Recording::active()?->gaps->follow((array) $tables, $maxAgeS);
    }

    /** Declares that no later read can affect the response. Writes are still recorded. */
    public static function endReads(): void
    {
        $statements = Recording::active()?->statements;
        if ($statements !== null) {
            $statements->takesReads = false;
        }
    }

    /** Names the request's route in place of its path, such as `/articles/:slug`. */
    public static function nameRoute(string $name): void
    {
        self::$exchange?->request->nameRoute($name);
    }

    /** True if no person asked for this request, so that it should not count as a visit. */
    public static function isRefetch(): bool
    {
        return self::$exchange?->visit?->isRefetch ?? false;
    }

    /**
     * Call it when your cache of pages or fragments has an entry for this request.
     *
     * True if Tidings permits this refetch to render afresh. Otherwise the call counts as a hit,
     * and the page refetches later.
     */
    public static function shouldBypassCache(): bool
    {
        return self::$exchange?->visit?->bypassesCache() ?? false;
    }

    /** Wraps your argument of `session_set_save_handler`, so that a refetch renews no session. */
    public static function sessionHandler(SessionHandlerInterface $handler): SessionHandlerInterface
    {
        return self::$exchange?->wrapSessionHandler($handler) ?? $handler;
    }
}
