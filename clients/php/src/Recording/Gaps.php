<?php

declare(strict_types=1);

namespace Tidings\Laravel\Recording;

/** Its warnings name Laravel's way to follow tables. */
final class Gaps extends \Tidings\Recording\Gaps
{
    protected const FOLLOW = 'Tidings::follow()';
}
