<?php

declare(strict_types=1);

namespace Tidings\Laravel;

use Illuminate\Auth\SessionGuard;
use Illuminate\Http\Request;
use Tidings\Http\Html;

/** The signed-in user, whose change or loss the page takes as a sign-out. */
final class User
{
    /** Returns null unless the user is known without a query. */
    public static function digest(Request $request): ?string
    {
        $id = self::id($request);
        return $id === null ? null : Html::userDigest((string) $id, (string) config('app.key'));
    }

    /** The guard's own `id` would load the user. */
    private static function id(Request $request): mixed
    {
        $hasGuard = config('auth.guards.' . config('auth.defaults.guard')) !== null;
        if (!$hasGuard || !$request->hasSession()) {
            return null;
        }
        $guard = auth()->guard();
        if ($guard instanceof SessionGuard) {
            return $request->session()->get($guard->getName());
        }
        return method_exists($guard, 'hasUser') && $guard->hasUser() ? $guard->id() : null;
    }
}
