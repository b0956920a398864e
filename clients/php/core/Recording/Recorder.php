<?php

declare(strict_types=1);

namespace Tidings\Recording;

use CurlHandle;
use Tidings\Settings;

/**
 * The two calls of a recording, behind a circuit breaker that all processes share.
 *
 *     request 1   the POST times out, and the breaker opens
 *     request 2   gets the placeholder at once
 *     request 3   gets it too; after its response, a probe of the next node succeeds
 *     request 4   is recorded
 *
 * If a PUT is lost, the page's subscription expires, and the page refetches.
 */
final class Recorder
{
    /** An ID that the server reports as expired, so that the page refetches. */
    public const PLACEHOLDER = 'unavailable';

    // The PUT does not delay the response, but it occupies a worker.
    private const PUT_TIMEOUT_S = 2.0;
    // A page waits about a second before its first refetch.
    private const PROBE_INTERVAL_S = 0.5;
    // Only requests cause probes, so after this long without one, the failure is out of date.
    private const FAILURE_MAX_AGE_S = 60.0;
    private const TOKEN_FIX = 'set TIDINGS_TOKEN to a token from `tidings token add --record`';
    private const URL_FIX = 'check that Tidings runs there, or set TIDINGS_URL';
    private const FIXES = [
        401 => self::TOKEN_FIX,
        403 => self::TOKEN_FIX,
        404 => 'check TIDINGS_URL, and that tidings.toml has a `[recordings]` section',
    ];

    private ?CurlHandle $curl = null;
    private readonly string $key;

    public function __construct(private readonly Store $store, private readonly Settings $settings)
    {
        $this->key = implode(' ', ['breaker', $settings->token, ...$settings->urls]);
    }

    /**
     * @param array $members Of the POST.
     * @return array Those of its response, or else the placeholder as `id`, and `isOff` if the
     *     server has no `[recordings]`.
     */
    public function start(array $members): array
    {
        $state = $this->state();
        $isOpen = self::failureAgeS($state) < self::FAILURE_MAX_AGE_S || !$this->settings->urls;
        return $isOpen ? self::unavailable($state['status']) : $this->post($state, $members);
    }

    /** Closes the breaker if Tidings is back. Call it after the response. */
    public function probe(): void
    {
        $state = $this->state();
        if ($state['failedAt'] !== null && self::failureAgeS($state) > self::PROBE_INTERVAL_S) {
            // Other processes need not probe meanwhile.
            $this->store->put($this->key, ['failedAt' => microtime(true)] + $state);
            $this->post($state, []);
        }
    }

    public function finish(string $id, ?string $name, string $body): void
    {
        $state = $this->state();
        $timeoutS = max($this->settings->timeoutS, self::PUT_TIMEOUT_S);
        try {
            $this->call($state['node'], 'PUT', "/v1/recordings/$id", $body, $timeoutS);
        } catch (CallFailed $failure) {
            if ($failure->getCode() === 0) {
                $this->openBreaker($state['node'], $failure);
            } elseif ($failure->getCode() !== 404) {
                // A 404 follows a restart, after which the page refetches.
                $route = $name ?? 'a request';
                $cause = $failure->getMessage();
                $this->store->warnOnce("the recording of $route was not accepted: $cause");
            }
        }
    }

    /** @return array{node: int, failedAt: ?float, status: ?int} */
    private function state(): array
    {
        return $this->store->get($this->key) ?? ['node' => 0, 'failedAt' => null, 'status' => null];
    }

    private static function unavailable(?int $status): array
    {
        return ['id' => self::PLACEHOLDER, 'isOff' => $status === 404];
    }

    private static function failureAgeS(array $state): float
    {
        return $state['failedAt'] === null ? INF : abs(microtime(true) - $state['failedAt']);
    }

    private function post(array $state, array $members): array
    {
        $node = $state['node'];
        $body = json_encode((object) array_filter($members), JSON_INVALID_UTF8_SUBSTITUTE);
        try {
            $timeoutS = $this->settings->timeoutS;
            $response = $this->call($node, 'POST', '/v1/recordings', $body, $timeoutS);
            $id = $response['id'] ?? null;
            if (!is_string($id) || !preg_match('/^[\w-]{1,128}$/D', $id)) {
                throw new CallFailed('the response is not from Tidings; check TIDINGS_URL', 200);
            }
        } catch (CallFailed $failure) {
            $this->openBreaker($node, $failure);
            return self::unavailable($failure->getCode());
        }
        if ($state['failedAt'] !== null) {
            $this->store->put($this->key, ['failedAt' => null, 'status' => null] + $state);
            $this->store->log('info', 'pages are live again');
        }
        return $response;
    }

    private function openBreaker(int $node, CallFailed $failure): void
    {
        $loggedStatus = $this->state()['status'];
        // A server that comes back with another configuration needs another fix.
        $needsOtherFix = isset(self::FIXES[$failure->getCode()])
            && $failure->getCode() !== $loggedStatus;
        $isNews = $loggedStatus === null || $needsOtherFix;
        $this->store->put($this->key, [
            'node' => ($node + 1) % count($this->settings->urls),
            'failedAt' => microtime(true),
            'status' => $isNews ? $failure->getCode() : $loggedStatus,
        ]);
        if ($isNews) {
            $cause = $failure->getMessage();
            $this->store->log('warning', "pages are served, but are not live: $cause");
        }
    }

    /** Returns the JSON of a successful response. */
    private function call(int $node, string $verb, string $path, string $body, float $limitS): mixed
    {
        $url = $this->settings->urls[$node];
        if (!function_exists('curl_exec')) {
            throw new CallFailed('PHP lacks `curl_exec`; install and enable its extension `curl`');
        }
        $token = $this->settings->token;
        $authorization = $token === null ? [] : ["Authorization: Bearer $token"];
        $this->curl ??= curl_init();
        curl_setopt_array($this->curl, [
            CURLOPT_URL => $url . $path,
            CURLOPT_CUSTOMREQUEST => $verb,
            CURLOPT_POSTFIELDS => $body,
            CURLOPT_HTTPHEADER => ['Content-Type: application/json', 'Expect:', ...$authorization],
            CURLOPT_RETURNTRANSFER => true,
            CURLOPT_TIMEOUT_MS => (int) ceil($limitS * 1000),
            CURLOPT_NOSIGNAL => true,
            // Ignores `http_proxy`.
            CURLOPT_PROXY => '',
        ]);
        $content = curl_exec($this->curl);
        $address = preg_replace('~//.*@~', '//', $url);
        if ($content === false) {
            $errno = curl_errno($this->curl);
            $isTimeout = $errno === CURLE_OPERATION_TIMEDOUT;
            $fix = self::URL_FIX . ($isTimeout ? ' or TIDINGS_TIMEOUT_S' : '');
            throw new CallFailed("cannot reach $address (" . curl_strerror($errno) . "); $fix");
        }
        $status = curl_getinfo($this->curl, CURLINFO_RESPONSE_CODE);
        $json = json_decode($content, true);
        if ($status >= 300) {
            $detail = $json['error']['detail'] ?? $json['error']['message'] ?? null;
            $fix = self::FIXES[$status] ?? (is_string($detail) ? $detail : self::URL_FIX);
            throw new CallFailed("$address responded with $status; $fix", $status);
        }
        return $json;
    }
}
