<?php

declare(strict_types=1);

namespace Tidings\Laravel;

use Illuminate\Http\Request;

/** Recognises Livewire 3 or later, whose components the package's `livewire.js` refreshes. */
final class Livewire
{
    public static function isInstalled(): bool
    {
        // Livewire 2 has the same provider, but not this class.
        return class_exists('Livewire\Mechanisms\HandleRequests\HandleRequests');
    }

    /**
     * True for a component's request. No setting has to list it, since only a live page asks for
     * its recording. Its path is configurable, and not known before the routes are loaded.
     */
    public static function isUpdate(Request $request): bool
    {
        return $request->getRealMethod() === 'POST'
            && $request->headers->has('X-Livewire')
            && self::isInstalled();
    }
}
