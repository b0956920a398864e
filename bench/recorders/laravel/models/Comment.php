<?php

declare(strict_types=1);

namespace Helpdesk;

use Illuminate\Database\Eloquent\Model;

/** A comment on a ticket. */
final class Comment extends Model
{
    protected $table = 'helpdesk_comment';
}
