<?php

declare(strict_types=1);

namespace Tidings\Recording;

use Closure;
use Throwable;
use Tidings\ReadOnly\Guard;
use Tidings\ReadOnly\Stopped;
use Tidings\Rules;

/** What one request has read and written. A subclass connects it to the request and response. */
abstract class Recording
{
    // Proxies limit the size of headers.
    private const ROTATED_MAX = 20;

    public bool $hasTag = false;
    public ?string $tagNonce = null;
    public bool $hasWritten = false;
    /** @var array<list<string>> The session keys that it has replaced, with their old strings. */
    public array $sessionWrites = [];
    /** @var list<int|string> */
    public array $sessionAdditions = [];
    /** @var list<string> The session keys whose tokens it must not replace. */
    public array $keptKeys = [];
    /** @var array<list<string>> The `sessionWrites` that are undone for that reason. */
    public array $undoneWrites = [];
    public readonly Statements $statements;
    public readonly OwnLayer $ownLayer;

    protected ?string $id = null;
    protected bool $hasPermit = false;
    /** The name of its route, once its statements have been encoded for the PUT. */
    protected ?string $sentAs = null;

    private static ?Closure $resolver = null;

    protected function __construct(
        protected readonly Store $store,
        public readonly Gaps $gaps,
        public readonly Guard $guard,
        public readonly bool $isRefetch,
        public readonly bool $isGet,
    ) {
        $this->statements = new Statements();
        $this->ownLayer = new OwnLayer($store);
    }

    /** True if statements are wanted. The recording has started by the time that it returns. */
    abstract public function start(): bool;

    /** Makes the POST of a read-only request, unless that has been made. */
    abstract public function askForAllowance(): void;

    /** Keeps this exception from the application's log, and sees to it that the PUT is sent. */
    abstract protected function prepareForStop(Stopped $stopped): void;

    /** @param Closure(): ?self $resolver Returns the recording of the current request. */
    public static function resolveWith(Closure $resolver): void
    {
        self::$resolver = $resolver;
    }

    /** Returns the current request's recording, also if only its guard applies. */
    public static function ofRequest(): ?self
    {
        return self::$resolver === null ? null : (self::$resolver)();
    }

    /** Returns the current request's recording, if it wants statements. */
    public static function active(): ?self
    {
        $recording = self::ofRequest();
        return $recording?->start() ? $recording : null;
    }

    /** Runs a hook on a statement. Its failure must not be the application's. */
    public static function observe(Closure $hook): mixed
    {
        try {
            return $hook();
        } catch (Throwable $error) {
            Outcome::$current?->noteUncertain();
            self::active()?->gaps->noteLost('of ' . self::describe($error));
            return null;
        }
    }

    public function id(): string
    {
        return $this->id ?? Recorder::PLACEHOLDER;
    }

    /** Takes a write of the application's own layer, which a destructor can run after the PUT. */
    public function noteOwnWrite(): void
    {
        $this->hasWritten = true;
        if ($this->sentAs !== null && $this->isRefetch) {
            $this->store->warnOnce(
                "$this->sentAs wrote after its recording was sent, so refetches keep repeating "
                . 'that write; make it before the response ends, or skip it in a refetch',
            );
        }
    }

    public function stop(): never
    {
        $this->guard->isStopped = true;
        $stopped = new Stopped();
        $this->guarded(fn () => $this->prepareForStop($stopped));
        throw $stopped;
    }

    protected function guarded(Closure $work): void
    {
        try {
            $work();
        } catch (Throwable $error) {
            $cause = self::describe($error);
            $this->store->warnOnce("a request was not recorded because of $cause");
        }
    }

    /** @param string|null $replaced The request's `Tidings-Record`. */
    protected function post(Recorder $recorder, ?string $route, ?string $replaced): void
    {
        $isNamed = $this->isRefetch && preg_match('/^[A-Za-z0-9_-]{2,128}$/D', (string) $replaced);
        $response = $recorder->start([
            'name' => $route,
            'refetch' => $this->isRefetch || $this->guard->isActive,
            'replaces' => $isNamed ? $replaced : null,
            'unrecorded' => $this->guard->isActive && !$this->isRefetch,
        ]);
        $this->id = $response['id'];
        $this->hasPermit = ($response['bypass_cache'] ?? false) === true;
        $this->guard->allow($response);
        // A POST can use up a token, which anyone could keep by claiming a refetch.
        $this->keptKeys = $this->isGet ? (array) ($response['keep_session_keys'] ?? []) : [];
    }

    /** Adds to `undoneWrites` those of `sessionWrites` that rotate a kept token. */
    public function noteKeptTokens(): void
    {
        $kept = array_intersect_key($this->sessionWrites, array_flip($this->keptKeys));
        $this->undoneWrites += array_filter($kept, self::tokensIn(...));
        if ($this->undoneWrites !== []) {
            $this->guard->isStopped = true;
        }
    }

    /** Returns the body of the PUT. `$startedAt` is the request's Unix time. */
    protected function body(?string $route, float $startedAt): string
    {
        $this->statements->addFailedAttempts();
        if (!$this->statements->isComplete) {
            $this->gaps->noteMissing('of the limits of a recording');
        }
        if ($this->statements->hasUnknownWrites) {
            $this->gaps->noteLost('the table of a write is unknown');
        }
        $name = $route ?? 'a request';
        $body = $this->statements->encode(array_filter([
            'name' => $route,
            'duration_ms' => max(1, (int) round((microtime(true) - $startedAt) * 1000)),
            'refetch' => $this->isRefetch || $this->guard->isActive,
            'effects' => array_keys($this->guard->effects),
            'stopped' => $this->guard->isStopped,
            'session_writes' => array_map(strval(...), array_keys($this->sessionWrites)),
            'session_additions' => array_map(strval(...), $this->sessionAdditions),
            ...$this->gaps->report($this->store, $name),
        ]));
        $this->sentAs = $name;
        return $body;
    }

    /** @param list<string> $texts */
    private static function tokensIn(array $texts): array
    {
        $isToken = static fn (string $text): bool => Rules::matches('token', $text);
        return array_filter($texts, $isToken);
    }

    /** Omits the message, which could quote a parameter. */
    private static function describe(Throwable $error): string
    {
        return $error::class . ' at ' . basename($error->getFile()) . ":{$error->getLine()}";
    }

    /** Returns the value of `Tidings-Rotated`, which can be empty. */
    public function rotatedHeader(): string
    {
        $tokens = self::tokensIn(array_merge(...array_values($this->sessionWrites)));
        $checksums = array_map(crc32(...), array_slice($tokens, 0, self::ROTATED_MAX));
        return implode(',', array_map(dechex(...), $checksums));
    }
}
