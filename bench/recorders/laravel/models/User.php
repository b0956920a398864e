<?php

declare(strict_types=1);

namespace Helpdesk;

/** The signed-in user, or an author. */
final class User extends \Illuminate\Foundation\Auth\User
{
    protected $table = 'auth_user';
}
