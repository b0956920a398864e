<?php

declare(strict_types=1);

namespace Tidings\Laravel\Session;

use Illuminate\Http\Request;
use Illuminate\Session\Store;
use Illuminate\Support\Arr;
use Tidings\Laravel\Reload;
use Tidings\Laravel\Tidings;
use Tidings\Rules;
use Tidings\Session\Times;

/**
 * A session as a refetch has loaded it. It saves the changes, but nothing for the mere visit.
 *
 *     the refetch only reads, or advances a time       nothing is saved
 *     it pulls `once`, while another tab sets `cart`   both changes are kept
 *     its session has ended, before or during it       nothing is saved
 *     it shows a CSRF token after its session ended    a new session gets a `SpareCookie`
 *     it signs in a remembered user                    a new session is saved
 */
final class Snapshot
{
    private readonly Store $loaded;
    /** @var array<string, string> */
    private readonly array $values;
    private readonly mixed $copy;

    /** Hides pending flash data, which is for the next page that the user opens. */
    public function __construct(private readonly Store $session)
    {
        $this->loaded = clone $session;
        $session->ageFlashData();
        $this->values = self::values($session);
        $this->copy = Times::comparable(self::data($session));
    }

    /**
     * @param string $content Of the response.
     * @return list<string> The cookies that the response must not set.
     */
    public function saveChanges(Request $request, string $content): array
    {
        $session = $this->session;
        $cookies = [$session->getName(), 'XSRF-TOKEN'];
        // These come from `now()`.
        $session->forget($session->get('_flash.old', []));
        $changed = $this->keysThatDifferFrom($this->values);
        $wasStored = self::isStored($this->loaded);
        if ($wasStored && $session->getId() === $this->loaded->getId()) {
            $copy = Times::comparable(self::data($session));
            if (Tidings::isRefetch($request) && Times::isSameOrLater($this->copy, $copy)) {
                return $cookies;
            }
            $hasNewToken = $this->merge($changed) && in_array('_token', $changed, true);
            return $hasNewToken ? [$session->getName()] : $cookies;
        }
        $unsent = [];
        if (!$wasStored && !$this->needsNewSession($request, $content, $changed)) {
            if (!Tidings::isRefetch($request) || !$this->isTokenIn($content)) {
                return $cookies;
            }
            $request->attributes->set(SpareCookie::NEEDED_FOR, $session->getName());
            $unsent = ['XSRF-TOKEN'];
        }
        // `invalidate()` also discards the pending flash data.
        $this->save($session->exists('_flash.old') ? $this->loaded : clone $session, $changed);
        return $unsent;
    }

    /**
     * Signing in makes the user's other tabs refetch with the old cookie. A new session in their
     * responses would replace the login. But a reloaded page needs one for its CSRF token.
     *
     * @param list<int|string> $changed
     */
    private function needsNewSession(Request $request, string $content, array $changed): bool
    {
        $hasUser = preg_grep('/^login_/', $changed)
            || preg_grep(Rules::pattern('user_key'), $changed);
        if ($hasUser || $request->attributes->has(Reload::ATTRIBUTE)) {
            return true;
        }
        return !$request->cookies->has($this->session->getName())
            && ($changed !== [] || $this->isTokenIn($content));
    }

    private function isTokenIn(string $content): bool
    {
        return str_contains($content, (string) $this->session->token());
    }

    /**
     * Applies the changes to what is stored now. Returns true if it has saved.
     *
     * @param list<int|string> $changed
     */
    private function merge(array $changed): bool
    {
        if ($changed === []) {
            return false;
        }
        $stored = clone $this->loaded;
        $stored->flush();
        $stored->start();
        $unsaved = array_intersect($changed, $this->keysThatDifferFrom(self::values($stored)));
        if ($unsaved === [] || !self::isStored($stored)) {
            return false;
        }
        $this->save($stored, $changed);
        return true;
    }

    /** @param list<int|string> $changed */
    private function save(Store $target, array $changed): void
    {
        $target->setId($this->session->getId());
        $target->forget($changed);
        $target->put(Arr::only($this->session->all(), $changed));
        $target->reflash();
        $target->keep($this->session->get('_flash.new', []));
        $target->save();
    }

    /**
     * @param array<string, string> $values
     * @return list<int|string>
     */
    private function keysThatDifferFrom(array $values): array
    {
        $current = self::values($this->session);
        return array_keys(array_diff_assoc($current, $values) + array_diff_key($values, $current));
    }

    /** @return array<string, string> */
    private static function values(Store $session): array
    {
        return array_map(serialize(...), self::data($session));
    }

    /** @return array<string, mixed> */
    private static function data(Store $session): array
    {
        return Arr::except($session->all(), ['_flash', '_previous']);
    }

    /** Every save adds this key. */
    private static function isStored(Store $session): bool
    {
        return $session->exists('_flash');
    }
}
