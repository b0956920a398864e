<?php

declare(strict_types=1);

use Illuminate\Auth\GenericUser;
use Illuminate\Contracts\Http\Kernel;
use Illuminate\Cookie\Middleware\AddQueuedCookiesToResponse;
use Illuminate\Cookie\Middleware\EncryptCookies;
use Illuminate\Database\Eloquent\Builder;
use Illuminate\Database\Eloquent\Model;
use Illuminate\Database\Events\SchemaDumped;
use Illuminate\Database\QueryException;
use Illuminate\Foundation\Http\Middleware\VerifyCsrfToken;
use Illuminate\Http\Middleware\SetCacheHeaders;
use Illuminate\Http\Request;
use Illuminate\Mail\Events\MessageSent;
use Illuminate\Routing\Middleware\ThrottleRequests;
use Illuminate\Session\Middleware\StartSession;
use Illuminate\Support\Facades\Cache;
use Illuminate\Support\Facades\Concurrency;
use Illuminate\Support\Facades\DB;
use Illuminate\Support\Facades\Event;
use Illuminate\Support\Facades\Mail;
use Illuminate\Support\Facades\Notification;
use Illuminate\Support\Facades\Route;
use Symfony\Component\HttpFoundation\StreamedResponse;
use Tidings\Http\Shutdown;
use Tidings\Laravel\Tidings;
use Tidings\Tests\Job;
use Tidings\Tests\Notice;
use Tidings\Tests\Receiver;
use Tidings\Tests\Tracking;
use Tidings\Tests\UniqueJob;

require_once __DIR__ . '/effects.php';
Event::listen(MessageSent::class, Receiver::receive(...));
app()->afterResolving('queue', static function (object $queues): void {
    $queues->addConnector('file', static fn (): Receiver => new Receiver());
});

$model = new class extends Model {
};
$query = static fn (string $table): Builder => $model->newInstance()->setTable($table)->newQuery();

$readTeam = static function (int $id, ?Closure $filter = null) use ($query): array {
    $team = $query('teams')->findOrFail($id);
    // Like eager loading, this writes the integer into the SQL.
    $notes = $query('notes')->whereIntegerInRaw('team_id', [$id])->when($filter, $filter);
    return ['name' => $team->name, 'titles' => $notes->orderBy('id')->get()->pluck('title')];
};

// The routes that every recorder has.

Route::match(['GET', 'POST'], 'teams/{id}', static fn (int $id): array => $readTeam($id))
    ->middleware(SetCacheHeaders::class . ':etag');

Route::post('search', static fn (): array => $readTeam(request('team')));

Route::get('transaction/{id}', static fn (int $id): array
    => DB::transaction(static fn (): array => $readTeam($id)));

Route::any('stream/{id}', static fn (int $id): StreamedResponse
    => new StreamedResponse(static function () use ($readTeam, $id): void {
        echo ' ';
        flush();
        echo json_encode($readTeam($id));
    }));

Route::get('error/{id}', static function (int $id) use ($readTeam): never {
    $readTeam($id);
    throw new RuntimeException('intended');
});

Route::get('caught/{id}', static function (int $id): array {
    try {
        return DB::transaction(static fn (): array
            => ['title' => DB::table('drafts')->where('id', $id)->value('drafts.title')]);
    } catch (QueryException) {
        return ['title' => null];
    }
});

Route::get('many/{id}', static function (int $id) use ($query, $readTeam): array {
    foreach (range(1, 1100) as $noteId) {
        $query('notes')->find($noteId);
    }
    return $readTeam($id);
});

Route::get('values/{id}', static fn (int $id): array
    => $readTeam($id, static fn (Builder $notes): Builder => $notes
        ->whereNotIn('title', ['it\'s ? $1 %s :a é', 'x'])
        ->where(static fn (Builder $either): Builder => $either
            ->where('is_done', true)
            ->orWhere('created_at', new DateTimeImmutable('2020-01-02 03:04:05Z')))));

Route::any('write/{id}', static function (int $id) use ($readTeam): array {
    DB::table('visits')->where('id', 1)->update(['secret' => 'hunter2']);
    return $readTeam($id);
});

Route::get('literal/{id}', static function (int $id) use ($readTeam): array {
    foreach ([70002, 70003] as $last) {
        DB::statement("update counters set label = 'hunter2' /* hunter2 */ where id <= $last");
    }
    DB::delete('delete from counters where id = 0');
    return $readTeam($id);
});

Route::get('outlived/{id}', static function (Request $request, int $id) use ($readTeam): array {
    $run = $request->has('own') ? Tidings::record(...) : DB::statement(...);
    register_shutdown_function(Shutdown::last(...), static fn () => $run($request->query('sql')));
    return $readTeam($id);
});

Route::get('late/{id}', static function (Request $request, int $id) use ($readTeam): array {
    // A worker keeps its callbacks for later requests.
    $write = static fn (): bool
        => request() === $request && DB::delete('delete from counters where id = 0');
    PHP_SAPI === 'cli' ? app()->terminating($write) : register_shutdown_function($write);
    return $readTeam($id);
});

Route::get('run/{hex}', static function (Request $request, string $hex) use ($readTeam): mixed {
    $run = static function () use ($request, $hex, $readTeam): array {
        $commit = static fn (): bool => DB::transaction(fn () => DB::statement(hex2bin($hex)));
        $request->has('caught') ? rescue($commit) : $commit();
        return $readTeam(70001);
    };
    return !$request->has('stream') ? $run() : new StreamedResponse(static function () use ($run) {
        echo ' ';
        flush();
        echo json_encode($run());
    });
});

Route::get('effect/{name}', static function (string $name) use ($readTeam): array {
    match ($name) {
        'mail' => Mail::raw('', static fn (object $mail): object => $mail->to('b@a.test')),
        'job' => dispatch(new Job()),
        'unique' => dispatch(new UniqueJob()),
        'sync' => dispatch(new Job())->onConnection('sync'),
        'notification' => Notification::route(Receiver::class, '')->notify(new Notice()),
    };
    return $readTeam(70001);
});

Route::any('own/{hex}', static function (string $hex): array {
    $sql = static fn (int $number): string => str_replace('NUMBER', "$number", hex2bin($hex));
    return array_map(Tidings::record(...), array_unique(array_map($sql, range(1, 1005))));
});

$undo = static fn (string $sql): array
    => [DB::beginTransaction(), DB::statement($sql), DB::rollBack()];

Route::post('refused/{id}', static function (int $id) use ($readTeam, $undo): array {
    $undo("update counters set label = ''");
    try {
        return [DB::insert("insert into visits values (1, '')")];
    } catch (QueryException) {
        return $readTeam($id);
    }
});

Route::post('partly/{id}', static function (int $id) use ($readTeam, $undo): array {
    DB::transaction(static fn (): array => $undo('delete from counters'));
    return $readTeam($id);
});

Route::any('undone/{id}', static function (int $id) use ($readTeam, $undo): array {
    DB::transaction(static fn (): int
        => DB::update('update counters set views = views where id <= 70002'));
    $undo("update counters set label = ''");
    DB::transaction(static fn (): array => $undo('delete from counters'));
    return $readTeam($id);
});

Route::get('counted/{id}', static function (int $id): array {
    DB::table('counters')->where('id', $id)->increment('views');
    return (array) DB::table('counters')->find($id, ['views', 'label']);
});

Route::get('report/{id}', static fn (int $id): string
    => "<!doctype html><html><body>{$readTeam($id)['name']}</body></html>");

Route::get('remembered/{id}', static fn (int $id): string => Tidings::script()
    . Cache::store('file')->remember('hunter2', 600, static fn () => $readTeam($id)['name']));

Route::get('tenant/{id}', static fn (int $id): array
    => DB::transaction(static function () use ($readTeam, $id): array {
        DB::statement('SET LOCAL search_path = tenant, public');
        return $readTeam($id);
    }));

Route::get('page/{id}', static fn (int $id): mixed
    => response()->view('page', $readTeam($id), (int) request('status', 200))
        ->withHeaders(request('header') ? [request('header') => request('value')] : []));

Route::get('fragment/{id}', static fn (int $id): mixed
    => response($readTeam($id)['name'], 200, ['Content-Type' => 'text/vnd.turbo-stream.html']));

Route::prefix('account')->middleware(StartSession::class)->group(static function (): void {
    $tag = static fn (): string => (string) Tidings::script();
    // There is no table of users, so loading one would fail.
    Route::get('login', static function (): mixed {
        auth()->login(new GenericUser(['id' => request('user')]));
        return redirect('account/plain');
    });
    Route::get('plain', $tag);
    Route::get('logout', static fn (): array => [session()->invalidate()]);
    Route::match(['GET', 'POST'], 'renew', $tag);
    Route::post('extend', $tag);
    Route::get('rotate', static fn (): string => $tag() . '|' . session()->increment('number'));
    Route::get('store', static function (): array {
        $earlier = session('stored');
        session()->put('stored', json_decode(request('json'), true));
        return [$earlier];
    });
    app()->instance('assign', static function (Request $request, Closure $next): mixed {
        [$values, $removed] = json_decode($request->query('json'), true);
        session()->put($values);
        session()->forget($removed);
        return $next($request);
    });
    Route::get('assign', $tag)->middleware('assign');
    Route::get('stamp', static fn (): array => [session('seen'), session()->put('seen', now())]);
    Route::get('document', static fn (): string
        => '<!doctype html>' . request('head') . csrf_token());
    Route::get('grant', static fn (): mixed => session()->put('once', true));
    Route::get('download', static fn (): mixed
        => response('file', session()->pull('once') ? 200 : 403, ['Content-Type' => 'text/plain']));
    Route::get('cart', static fn (): mixed => session()->push('cart', 'tea'));
    Route::get('public', $tag)->middleware(SetCacheHeaders::class . ':public;max_age=60');
    Route::get('cached', static fn (): string => Cache::store('file')->remember('tag', 600, $tag));
    Route::get('form', static fn (): string
        => implode('|', [$tag(), csrf_token(), request()->header('Tidings-Refetch')]));
    Route::post('form', $tag)->middleware(VerifyCsrfToken::class);
});

// The routes for Laravel's own tests.

Route::get('misplaced/{place}', static function (Request $request, string $place): mixed {
    $write = static fn (): bool
        => request() === $request && DB::table('visits')->update(['secret' => 'written']);
    if ($place === 'callback') {
        app()->terminating(static fn (): mixed => app()->terminating($write));
        app()->terminating($write);
    }
    app()->terminating(static fn (): bool => request() === $request && Receiver::receive());
    return $place === 'view' ? view('write', ['write' => $write]) : [];
})->middleware(Tracking::class);

Route::get('boot', static fn (): string => 'booted');

Route::get('subrequest/{id}', static fn (int $id): mixed
    => app(Kernel::class)->handle(Request::create("/teams/$id")));

Route::get('sometimes', static fn (): mixed
    => request('tag') ? view('page', ['name' => '']) : 'no tag');

Route::get('cached', static function (): string {
    Tidings::follow('teams', maxAgeS: 300);
    return Cache::remember('page', 600, static fn (): string
        => request('tag') ? view('page', ['name' => ''])->render() : 'no tag');
});

Route::get('settings', static fn (): array => array_keys(config('tidings')));

Route::get('own_cache', static fn (): array => [Tidings::shouldBypassCache()]);

Route::get('document', static fn (): string => '<html>' . json_encode(Tidings::isRefetch()));

Route::get('ttl/{kind}', static function (string $kind): string {
    $cache = Cache::store('file');
    $ttls = ['date' => now()->addHour(), 'interval' => new DateInterval('PT1H'), 'never' => null];
    return $kind === 'flexible' && method_exists($cache, 'flexible')
        ? Cache::memo('file')->flexible($kind, [3600, 7200], static fn (): string => 'value')
        : $cache->remember($kind, ($ttls + [$kind => 3600])[$kind], static fn (): string => 'a');
});

Route::get('throttled/{id}', static fn (int $id): array => $readTeam($id))
    ->middleware(ThrottleRequests::class . ':1000,60');

Route::get('silenced/{id}', static function (int $id) use ($readTeam): array {
    DB::connection()->unsetEventDispatcher();
    return $readTeam($id);
});

Route::get('inserted', static fn (): array => [DB::table('tickets')->insertGetId([])]);

Route::get('raw/{id}', static function (int $id): array {
    DB::statement('set search_path = tenant');
    $statement = DB::getPdo()->prepare('select title from notes where id = ?');
    $statement->execute([$id]);
    Tidings::record($statement->queryString, [$id]);
    return [$statement->fetchColumn()];
});

Route::get('concurrent', static fn (): array
    => class_exists(Concurrency::class) ? [Concurrency::run([])] : []);

Route::post('dumped', static fn (): mixed
    => event(new SchemaDumped(DB::connection(), storage_path('schema.sql'))));

Route::get('member', static function (): array {
    $guard = auth('member');
    if (request()->has('login')) {
        $guard->loginUsingId(1, remember: true);
    }
    cookie()->queue('theme', 'dark', 60);
    return [$guard->user()?->id, $guard->viaRemember()];
})->middleware([EncryptCookies::class, AddQueuedCookiesToResponse::class, StartSession::class]);

Route::get('inlined', static function () use ($query): array {
    foreach (range(1, 1100) as $id) {
        $query('notes')->whereIntegerInRaw('id', range($id, $id + $id % 7))
            ->whereRaw("title <> 'it''s $id' /* $id */")->offset($id)->get();
    }
    return [DB::table('teams')->where('id', 1)->count()];
});

// Takes a list of [method, SQL, bindings], and returns the result of each.
Route::get('sql', static function (): array {
    $connection = DB::connection(request('connection'));
    $results = [];
    foreach (json_decode(request('calls'), true) as $call) {
        $method = array_shift($call);
        array_walk_recursive($call, static function (mixed &$value): void {
            $value = $value === 'a resource' ? fopen('data:,bytes', 'r') : $value;
        });
        try {
            $results[] = $connection->$method(...$call);
        } catch (QueryException) {
            $results[] = 'failed';
        }
    }
    return $results;
});

Route::get('session/{step}', static function (Request $request, string $step): array {
    $session = $request->session();
    $before = [$session->get('step'), $session->get('message'), $session->previousUrl()];
    $session->put('step', $step);
    if (!$request->has('quiet')) {
        $session->flash('message', "from $step");
    }
    // What another request does to the stored session meanwhile.
    $other = clone $session;
    match ($request->query('during')) {
        'logout' => $session->getHandler()->destroy($session->getId()),
        'grant' => [$other->start(), $other->put('once', true), $other->save()],
        null => null,
    };
    return $before;
})->middleware([AddQueuedCookiesToResponse::class, StartSession::class]);
