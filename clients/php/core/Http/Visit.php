<?php

declare(strict_types=1);

namespace Tidings\Http;

use Closure;
use SessionHandlerInterface;
use Tidings\Database\Observer;
use Tidings\ReadOnly\Guard;
use Tidings\Recording\Gaps;
use Tidings\Recording\Recorder;
use Tidings\Recording\Store;
use Tidings\Session\NativeSession;
use Tidings\Settings;

/**
 * One read of an application without a framework.
 *
 *     begin        POST, unless the request cannot be for a page
 *     ...          the application runs, and can print or exit at any time
 *     setHeaders   PHP is about to send the first byte
 *     finish       the session is saved, the response ends, and then PUT
 *
 * An output buffer changes what `flush` and `ob_clean` do. So only a request that the page's script
 * makes gets one, which lets its headers depend on the whole response.
 */
final class Visit extends PlainRecording
{
    private readonly Recorder $recorder;
    private readonly NativeSession $session;
    private readonly Script $script;
    /** The start of the body, if it was buffered. */
    private string $head = '';
    private bool $hasCallback = false;
    private bool $isBuffering = false;
    private bool $hasSetHeaders = false;
    private bool $isPaused = false;

    public function __construct(
        Request $request,
        private readonly Settings $settings,
        Store $store,
        private readonly ?WriteReport $writeReport,
    ) {
        $isGet = $request->method === 'GET';
        $isRefetch = $request->claimsRefetch();
        parent::__construct($store, new Gaps(), new Guard($isRefetch), $isRefetch, $isGet);
        $this->request = $request;
        $this->recorder = new Recorder($store, $settings);
        $this->script = new Script($store);
        $this->session = new NativeSession(
            $this->isRefetch,
            $this->unrecorded(...),
            $this->findUndoneWrites(...),
        );
    }

    public function begin(): void
    {
        $request = $this->request;
        $isRequested = $request->asksForRecording();
        if ($isRequested || $request->expectsPage()) {
            $replaced = $request->header('Tidings-Record');
            $this->guarded(fn () => $this->post($this->recorder, $request->route(), $replaced));
            $this->guarded($this->session->readAhead(...));
        }
        if (Observer::$hasMissedWrite) {
            $this->gaps->noteLost('a write ran before Tidings\Live::start()', 'call that earlier');
        } elseif (Observer::$hasMissedRead) {
            $this->gaps->noteMissing('some ran before Tidings\Live::start()', 'call that earlier');
        }
        Shutdown::last($this->finishOnce(...));
        if ($this->isRefetch) {
            $_SERVER['HTTP_TIDINGS_REFETCH'] = '1';
            unset($_SERVER['HTTP_IF_NONE_MATCH'], $_SERVER['HTTP_IF_MODIFIED_SINCE']);
        }
        if (headers_sent($file, $line)) {
            $this->gaps->warn("$file:$line prints before Tidings\Live::start(); call that earlier");
            return;
        }
        $setHeaders = fn () => $this->guarded($this->setHeaders(...));
        $this->hasCallback = Headers::beforeSending($this->script, $setHeaders);
        if ($this->isRefetch || ($isRequested && $request->isHtmx())) {
            $this->guarded($this->session->attach(...));
        }
        $needsBody = $this->isRefetch || $request->isHtmx() || $request->acceptsHtml();
        if ($isRequested && ($needsBody || !$this->hasCallback)) {
            $this->isBuffering = !$this->script->hasOutputFilter()
                && ob_start($this->noteOutput(...), self::BUFFER_BYTES);
        }
    }

    public function start(): bool
    {
        $isRecording = !$this->isPaused && $this->id() !== Recorder::PLACEHOLDER;
        if ($isRecording) {
            $this->guarded($this->session->look(...));
        }
        return $isRecording;
    }

    /** `begin` has asked. */
    public function askForAllowance(): void
    {
    }

    public function noteTag(): void
    {
        $this->hasTag = true;
        $this->start();
        $this->guarded($this->learn(...));
        if (!$this->hasCallback && !$this->isBuffering) {
            $this->guarded($this->setHeaders(...));
        }
    }

    /** Takes a hit in a page or fragment cache. True if the entry must be ignored. */
    public function bypassesCache(): bool
    {
        $bypasses = $this->isRefetch && $this->hasPermit;
        $this->gaps->cacheHits += $bypasses ? 0 : 1;
        return $bypasses;
    }

    public function wrapSessionHandler(SessionHandlerInterface $handler): SessionHandlerInterface
    {
        return $this->session->wrap($handler);
    }

    /** Each of the user's requests writes the session, which must not wake their other pages. */
    private function unrecorded(Closure $work): mixed
    {
        $wasPaused = $this->isPaused;
        $this->isPaused = true;
        try {
            return $this->routine($work);
        } finally {
            $this->isPaused = $wasPaused;
        }
    }

    private function learn(): void
    {
        if (!$this->request->asksForRecording()) {
            $this->script->learn();
        }
    }

    private function noteOutput(string $output, int $phase): string
    {
        $this->isBuffering = !($phase & PHP_OUTPUT_HANDLER_FINAL);
        if ($phase & PHP_OUTPUT_HANDLER_CLEAN || $output === '') {
            return $output;
        }
        $this->head = $this->head === '' ? $output : $this->head;
        // The application can have replaced our callback.
        $canBeStopped = $this->guard->isStopped || $this->keptKeys !== [];
        if (!$this->hasCallback || $this->isFinishing || $canBeStopped) {
            $this->guarded($this->setHeaders(...));
        }
        return $this->dropsOutput ? '' : $output;
    }

    /** Without our buffer, the application's outermost one has the body. */
    private function flushBuffer(): bool
    {
        if (ob_get_level() === 1 && !$this->isBuffering && $this->request->asksForRecording()) {
            $this->head = $this->head === '' ? ob_get_contents() : $this->head;
            // Its filter can still render the tag, which then sets the headers.
            if (!$this->hasCallback && !Html::isPlainDocument($this->head)) {
                $this->setHeaders();
            }
        }
        return ob_end_flush();
    }

    private function isLive(): bool
    {
        $isDocument = !$this->request->isFragment() && Html::isPlainDocument($this->head);
        return Headers::isSuccessful()
            && ($this->hasTag || ($this->request->asksForRecording() && !$isDocument));
    }

    private function setHeaders(): void
    {
        if (!$this->hasSetHeaders && !headers_sent()) {
            $this->addHeaders();
        }
        $this->replaceStoppedResponse();
    }

    private function addHeaders(): void
    {
        $this->guarded($this->findUndoneWrites(...));
        $this->hasSetHeaders = true;
        $this->writeReport?->setHeader();
        if ($this->isRefetch) {
            header('Tidings-Recorder: 1');
            header('Cache-Control: no-store');
            header_remove('Expires');
            $this->session->filterCookies($this->request->cookies);
            $this->guarded($this->compareSession(...));
            if ($this->rotatedHeader() !== '') {
                header('Tidings-Rotated: ' . $this->rotatedHeader());
            }
        }
        // Without a buffer, the doctype is sent before the tag is rendered.
        $mayGetTag = !$this->isFinishing && !$this->request->asksForRecording() && $this->start()
            && Headers::isSuccessful() && Headers::isHtml();
        if ($mayGetTag || $this->isLive()) {
            $this->nameRecording();
        }
    }

    /** A token is saved after all if the headers are set, or the save handler is not wrapped. */
    private function findUndoneWrites(): array
    {
        $isInTime = !$this->hasSetHeaders && !headers_sent();
        if ($this->keptKeys !== [] && $isInTime && !$this->session->isUnwatched()) {
            $this->compareSession();
            $this->noteKeptTokens();
        }
        return $this->undoneWrites;
    }

    private function compareSession(): void
    {
        $this->sessionWrites = $this->session->replacedValues();
        $this->sessionAdditions = $this->session->addedKeys();
    }

    private function nameRecording(): void
    {
        $id = $this->id();
        if (!$this->hasTag && $this->gaps->cacheHits === 0 && Html::containsTag($this->head)) {
            // The cache has hidden the statements, so this recording would never signal.
            $id = Recorder::PLACEHOLDER;
            $this->store->warnOnce(
                'a cache responded to a refetch, so the page is not live; bypass the cache if '
                . 'Tidings\Live::shouldBypassCache() is true',
            );
        }
        header("Tidings-Recording: $id");
        // Without an ID, statements are not collected.
        $mayHaveWritten = $this->hasWritten || $id === Recorder::PLACEHOLDER;
        $isHtmxGet = $this->request->isHtmx() && $this->isGet;
        if ($isHtmxGet && ($mayHaveWritten || $this->session->mayHaveChanged())) {
            header('Tidings-Wrote: 1');
        }
        Headers::append('Access-Control-Expose-Headers', 'Tidings-Recording');
        Headers::append('Vary', Exchange::REQUEST_HEADERS);
    }

    private function warnOfDifferences(): void
    {
        if ($this->session->isUnwatched()) {
            $this->gaps->warn(
                'refetches renew the session, so an open page never signs out; pass your save '
                . 'handler through Tidings\Live::sessionHandler()',
            );
        }
        if (!$this->hasSetHeaders) {
            $this->gaps->warn(
                'a refetch sent its headers before the recorder could edit them, so it can renew '
                . 'cookies; with your own header callback, do not flush if Live::isRefetch()',
            );
        }
        if ($this->script->hasSkippedSessionPath()) {
            $warning = 'a refetch used another session.save_path than first views, so it can be '
                . 'signed out; read session.save_handler before Tidings\Live::start()';
            $this->gaps->warn($warning);
            // A refusal has no recording.
            $this->store->warnOnce($warning);
        }
    }

    private function checkPolicy(): void
    {
        if ($this->hasTag && Headers::isSuccessful() && ($policies = Headers::all(Csp::HEADER))) {
            $host = $this->request->header('X-Forwarded-Host') ?? $this->request->header('Host');
            $csp = new Csp($this->settings->browserUrl(), $host ?? '');
            $csp->check($policies, $this->tagNonce, $this->store);
        }
    }

    protected function finish(): void
    {
        if ($this->id === null && !$this->hasTag) {
            $this->hasSetHeaders = true;
            return;
        }
        $this->learn();
        $this->endBuffers($this->flushBuffer(...));
        $this->setHeaders();
        $this->checkPolicy();
        if ($this->isRefetch) {
            $this->warnOfDifferences();
        }
        $this->guarded($this->compareSession(...));
        // A save handler can run statements, and the user's next request should not wait for us.
        $this->guard->contain(NativeSession::close(...));
        if ($this->id() === Recorder::PLACEHOLDER) {
            Shutdown::finishResponse();
            $this->recorder->probe();
        } elseif ($this->hasTag || $this->isLive() || $this->guard->isStopped) {
            $route = $this->request->route();
            // An error page whose tag was rendered earlier must rest, and reveal no changes.
            $body = Headers::isSuccessful() || $this->guard->isStopped
                ? $this->body($route, $this->request->startedAt())
                : '{"statements":[]}';
            Shutdown::finishResponse();
            $this->recorder->finish($this->id, $route, $body);
        }
    }
}
