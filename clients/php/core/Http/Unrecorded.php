<?php

declare(strict_types=1);

namespace Tidings\Http;

use SessionHandlerInterface;
use Tidings\ReadOnly\Guard;
use Tidings\Recording\Gaps;
use Tidings\Recording\Recorder;
use Tidings\Recording\Store;
use Tidings\Session\NativeSession;
use Tidings\Session\SaveHandler;

/** A login lookup, or a refetch of a path that is not listed. It is sent only if it is stopped. */
final class Unrecorded extends PlainRecording
{
    public function __construct(Request $request, private readonly Recorder $recorder, Store $store)
    {
        $guard = new Guard(isActive: true, isLookup: $request->isLookup());
        parent::__construct($store, new Gaps(), $guard, false, $request->method === 'GET');
        $this->request = $request;
    }

    public function begin(): void
    {
        Shutdown::last($this->finishOnce(...));
        if (!headers_sent() && !(new Script($this->store))->hasOutputFilter()) {
            ob_start($this->filterOutput(...), self::BUFFER_BYTES);
        }
    }

    public function start(): bool
    {
        return false;
    }

    public function askForAllowance(): void
    {
        if ($this->id === null) {
            $this->guarded(fn () => $this->post($this->recorder, $this->request->route(), null));
        }
    }

    public function wrapSessionHandler(SessionHandlerInterface $handler): SessionHandlerInterface
    {
        return new SaveHandler($handler, false, $this->routine(...));
    }

    protected function finish(): void
    {
        $this->guard->contain(NativeSession::close(...));
        $this->endBuffers(ob_end_flush(...));
        $this->replaceStoppedResponse();
        if ($this->id === Recorder::PLACEHOLDER) {
            Shutdown::finishResponse();
            $this->recorder->probe();
        } elseif ($this->guard->isStopped) {
            $route = $this->request->route();
            $body = $this->body($route, $this->request->startedAt());
            Shutdown::finishResponse();
            $this->recorder->finish($this->id(), $route, $body);
        }
    }

    private function filterOutput(string $output): string
    {
        $this->replaceStoppedResponse();
        return $this->dropsOutput ? '' : $output;
    }
}
