<?php

declare(strict_types=1);

namespace Tidings\Http;

use Tidings\Database\Observer;
use Tidings\Recording\Outcome;

/** Sends `Tidings-Wrote` without a framework, where a script can print before it writes. */
final class WriteReport
{
    private const JSON = '~^application/(?:[\w.-]+\+)?json\s*(?:;|$)~i';

    private readonly Outcome $outcome;
    private bool $hasEnded = false;

    public function __construct()
    {
        $this->outcome = Outcome::$current = new Outcome();
        if (Observer::$hasMissedWrite) {
            $this->outcome->noteUncertain();
        }
        register_shutdown_function(fn (): bool => $this->hasEnded = true);
    }

    /** Call it when PHP is about to send the headers. */
    public function setHeader(): void
    {
        $isComplete = $this->hasEnded
            || Headers::all('Content-Length') !== []
            || preg_grep(self::JSON, Headers::all('Content-Type'));
        $wrote = $this->outcome->header($isComplete, Headers::all(Outcome::HEADER) !== []);
        if ($wrote !== null && Headers::isSuccessful()) {
            header(Outcome::HEADER . ": $wrote");
            Headers::append('Access-Control-Expose-Headers', Outcome::HEADER);
        }
    }
}
