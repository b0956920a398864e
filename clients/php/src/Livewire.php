<?php

declare(strict_types=1);

namespace Tidings\Laravel;

use Composer\InstalledVersions;
use Illuminate\Http\Request;
use Tidings\Recording\Store;

/** Recognises Livewire 3 or later, whose components the package's `livewire.js` refreshes. */
final class Livewire
{
    private const PACKAGE = 'livewire/livewire';
    private const TESTED_MAJOR_MAX = 4;

    /** The script depends on undocumented hooks, and the browser cannot see Livewire's version. */
    public static function warnIfUntested(): void
    {
        $hasComposer = class_exists(InstalledVersions::class);
        if (!$hasComposer || !InstalledVersions::isInstalled(self::PACKAGE)) {
            return;
        }
        $major = (int) InstalledVersions::getVersion(self::PACKAGE);
        if ($major > self::TESTED_MAJOR_MAX) {
            app(Store::class)->warnOnce(
                "Livewire $major is untested, so its components may miss changes or lose input. "
                . 'Upgrade tidings/laravel, or use Livewire ' . self::TESTED_MAJOR_MAX . '.',
            );
        }
    }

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

    /**
     * True if it calls no action, and has no other input. Anyone can add Livewire's header to any
     * POST, and must not be able to stop the write that counts a failed login.
     */
    public static function isRefresh(Request $request): bool
    {
        if (!self::isUpdate($request) || !$request->isJson() || $request->query->count() > 0) {
            return false;
        }
        $body = $request->json()->all();
        $methods = (array) data_get($body, 'components.*.calls.*.method');
        $isAction = static fn (mixed $method): bool
            => !in_array($method, ['$commit', '$refresh'], true);
        return isset($body['components'])
            && array_diff(array_keys($body), ['_token', 'components']) === []
            && array_filter($methods, $isAction) === [];
    }
}
