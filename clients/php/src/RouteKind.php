<?php

declare(strict_types=1);

namespace Tidings\Laravel;

/** What a route responds with. One that has several kinds keeps the greatest. */
enum RouteKind: int
{
    /** A whole HTML document without the tag, which is never live. */
    case Document = 1;
    /** JSON or a fragment, which is live on request. */
    case Data = 2;
    /** A response with the tag. */
    case Page = 3;
}
