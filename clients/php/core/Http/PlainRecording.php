<?php

declare(strict_types=1);

namespace Tidings\Http;

use Closure;
use Tidings\ReadOnly\Barrier;
use Tidings\ReadOnly\Stopped;
use Tidings\ReadOnly\StoppedResponse;
use Tidings\Recording\Outcome;
use Tidings\Recording\Recording;

/** The recording of an application without a framework, whose response PHP itself sends. */
abstract class PlainRecording extends Recording
{
    /** A longer response, such as a download, is sent in pieces of this size. */
    protected const BUFFER_BYTES = 1024 * 1024;

    protected Request $request;
    /** Only our buffer can drop the body. */
    protected bool $dropsOutput = false;
    protected bool $isFinishing = false;

    /** Ends the response, and sends the recording if it is wanted. */
    abstract protected function finish(): void;

    protected function finishOnce(): void
    {
        if (!$this->isFinishing) {
            $this->isFinishing = true;
            $this->guarded($this->finish(...));
        }
    }

    /** PHP cannot abort a connection, so a response that has begun only ends early. */
    protected function prepareForStop(Stopped $stopped): void
    {
        $this->replaceStoppedResponse();
        $this->dropsOutput = $this->dropsOutput || !$stopped->isAfterScript();
        Shutdown::silence($stopped, $this->finishOnce(...));
    }

    /** Call it again before the headers are sent, since the application can have changed them. */
    protected function replaceStoppedResponse(): void
    {
        if ($this->guard->isStopped) {
            $response = new StoppedResponse($this->id(), $this->request->isReload());
            $this->dropsOutput = $response->replaceHeaders() || $this->dropsOutput;
        }
    }

    /** @param Closure(): bool $flush Ends the innermost buffer, whose filter can run statements. */
    protected function endBuffers(Closure $flush): void
    {
        $end = $this->dropsOutput ? ob_end_clean(...) : $flush;
        $this->guard->contain(static fn () => Shutdown::endBuffers($end));
    }

    /** Runs a call of the session's save handler. */
    protected function routine(Closure $work): mixed
    {
        return Barrier::lifted(static fn (): mixed => Outcome::ignoring($work));
    }
}
