<?php

declare(strict_types=1);

namespace Tidings\Http;

use Closure;
use SessionHandlerInterface;
use Tidings\Recording\Outcome;
use Tidings\Recording\Recorder;
use Tidings\Recording\Recording;
use Tidings\Recording\Store;
use Tidings\Session\SaveHandler;
use Tidings\Session\SpareCookie;
use Tidings\Settings;

/** Does for an application without a framework what a middleware would do around each request. */
final class Exchange
{
    public const REQUEST_HEADERS = 'Tidings-Record, Tidings-Refetch';

    /** Null unless the request is a read of a listed path. */
    public ?Visit $visit = null;

    private ?Unrecorded $unrecorded = null;

    public function __construct(
        public readonly Request $request,
        private readonly Settings $settings,
        private readonly ?string $entryPath,
    ) {
    }

    public function begin(): void
    {
        $request = $this->request;
        if ($request->loaderVersion() !== null) {
            $this->serveLoader();
        }
        $store = Store::temporary();
        array_map($store->warnOnce(...), $this->settings->warnings);
        $_COOKIE = array_replace($_COOKIE, SpareCookie::replacements($request->cookies));

        $excluding = $this->settings->excluding($request->method, $request->path);
        $isReported = $this->settings->reportsWrites($request->method, $request->path);
        $report = $isReported ? new WriteReport() : null;
        Recording::resolveWith(fn (): ?Recording => $this->visit ?? $this->unrecorded);
        $isRead = $request->method === 'GET' || $request->asksForRecording();
        if ($excluding === null && $isRead && !$request->isLookup()) {
            $this->visit = new Visit($request, $this->settings, $store, $report);
            $this->visit->begin();
            return;
        }
        $claimsReadOnly = $request->claimsRefetch() || $request->isLookup();
        if ($claimsReadOnly && $this->settings->canBeReadOnly($request->method, $request->path)) {
            $recorder = new Recorder($store, $this->settings);
            $this->unrecorded = new Unrecorded($request, $recorder, $store);
            $this->unrecorded->begin();
        }
        if ($excluding !== null && $request->asksForRecording()) {
            self::editHeaders($store, static function () use ($excluding): void {
                header("Tidings-Skipped: $excluding");
                Headers::append('Access-Control-Expose-Headers', 'Tidings-Skipped');
            });
        } elseif ($request->method === 'OPTIONS') {
            self::editHeaders($store, self::allowHeaders(...));
        } elseif ($report !== null) {
            self::editHeaders($store, $report->setHeader(...));
        }
    }

    public function wrapSessionHandler(SessionHandlerInterface $handler): SessionHandlerInterface
    {
        return match (true) {
            $this->visit !== null => $this->visit->wrapSessionHandler($handler),
            $this->unrecorded !== null => $this->unrecorded->wrapSessionHandler($handler),
            Outcome::$current !== null => new SaveHandler($handler, false, Outcome::ignoring(...)),
            default => $handler,
        };
    }

    public function tag(?string $nonce, ?string $user): string
    {
        if ($this->visit === null || !Headers::isSuccessful()) {
            return '';
        }
        $this->visit->noteTag();
        $this->visit->tagNonce = $nonce ?? Headers::nonce();
        $path = $this->entryPath ?? $this->request->entryPath();
        return Html::tag(
            $this->visit->id(),
            "$path?" . Request::LOADER_PARAMETER . "={$this->loader()->version}",
            $this->visit->tagNonce,
            $user === null ? null : Html::userDigest($user, (string) $this->settings->token),
        );
    }

    private function loader(): Asset
    {
        return Asset::loader($this->settings->browserUrl());
    }

    private function serveLoader(): never
    {
        $loader = $this->loader();
        Shutdown::endBuffers(ob_end_clean(...));
        if (!headers_sent()) {
            // Shared caches keep this response, so it must not have a session's cookie.
            header_remove();
            foreach ($loader->headers($this->request->loaderVersion()) as $name => $value) {
                header("$name: $value", response_code: 200);
            }
        }
        exit($loader->source);
    }

    private static function editHeaders(Store $store, Closure $edit): void
    {
        if (Headers::beforeSending(new Script($store), $edit)) {
            return;
        }
        ob_start(static function (string $output, int $phase) use ($edit): string {
            if ($phase & PHP_OUTPUT_HANDLER_START && !headers_sent()) {
                $edit();
            }
            return $output;
        }, chunk_size: 1);
    }

    private static function allowHeaders(): void
    {
        if (Headers::all('Access-Control-Allow-Origin') !== []) {
            Headers::append('Access-Control-Allow-Headers', self::REQUEST_HEADERS);
        }
    }
}
