<?php

declare(strict_types=1);

use Illuminate\Auth\GenericUser;
use Illuminate\Contracts\Http\Kernel;
use Illuminate\Cookie\Middleware\AddQueuedCookiesToResponse;
use Illuminate\Database\Eloquent\Builder;
use Illuminate\Database\Eloquent\Model;
use Illuminate\Database\QueryException;
use Illuminate\Foundation\Http\Middleware\VerifyCsrfToken;
use Illuminate\Http\Middleware\SetCacheHeaders;
use Illuminate\Http\Request;
use Illuminate\Session\Middleware\StartSession;
use Illuminate\Support\Facades\Cache;
use Illuminate\Support\Facades\DB;
use Illuminate\Support\Facades\Route;
use Symfony\Component\HttpFoundation\StreamedResponse;
use Tidings\Laravel\Tidings;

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

Route::get('transaction/{id}', static fn (int $id): array
    => DB::transaction(static fn (): array => $readTeam($id)));

Route::get('stream/{id}', static fn (int $id): StreamedResponse
    => new StreamedResponse(static function () use ($readTeam, $id): void {
        echo ' ';
        flush();
        echo json_encode($readTeam($id));
    }));

Route::get('error/{id}', static function (int $id) use ($readTeam): never {
    $readTeam($id);
    throw new RuntimeException('intended');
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

Route::get('write/{id}', static function (int $id) use ($readTeam): array {
    DB::table('visits')->where('id', 1)->update(['secret' => 'hunter2']);
    return $readTeam($id);
});

Route::get('tenant/{id}', static fn (int $id): array
    => DB::transaction(static function () use ($readTeam, $id): array {
        DB::statement('SET LOCAL search_path = tenant, public');
        return $readTeam($id);
    }));

Route::get('page/{id}', static fn (int $id): mixed
    => response()->view('page', $readTeam($id), (int) request('status', 200)));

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
    Route::get('cart', static fn (): mixed => session()->push('cart', 'tea'));
    Route::get('public', $tag)->middleware(SetCacheHeaders::class . ':public;max_age=60');
    Route::get('cached', static fn (): string => Cache::store('file')->remember('tag', 600, $tag));
    Route::get('form', static fn (): string
        => implode('|', [$tag(), csrf_token(), request()->header('Tidings-Refetch')]));
    Route::post('form', $tag)->middleware(VerifyCsrfToken::class);
});

// The routes for Laravel's own tests.

Route::get('boot', static fn (): string => 'booted');

Route::get('subrequest/{id}', static fn (int $id): mixed
    => app(Kernel::class)->handle(Request::create("/teams/$id")));

Route::get('sometimes', static fn (): mixed
    => request('tag') ? view('page', ['name' => '']) : 'no tag');

Route::get('cached', static function (): string {
    Tidings::follow('teams', maxAgeS: 300);
    return Cache::remember('page', 60, static fn (): string
        => request('tag') ? view('page', ['name' => ''])->render() : 'no tag');
});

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
    $session->flash('message', "from $step");
    return $before;
})->middleware([AddQueuedCookiesToResponse::class, StartSession::class]);
