<?php

declare(strict_types=1);

namespace Tidings\Recording;

use RuntimeException;

/** Its message names the cause and the fix. Its code is the response's status, or else 0. */
final class CallFailed extends RuntimeException
{
}
