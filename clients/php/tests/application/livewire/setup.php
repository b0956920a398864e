<?php

declare(strict_types=1);

// Adds the real Livewire of `LIVEWIRE_DIR`, and a page with its components.

use Illuminate\Foundation\Http\Middleware\VerifyCsrfToken;
use Illuminate\Session\Middleware\StartSession;
use Illuminate\Support\Facades\DB;
use Illuminate\Support\Facades\Route;
use Livewire\Livewire;

spl_autoload_register(static function (string $class): void {
    $path = getenv('LIVEWIRE_DIR') . '/src' . strtr(strstr($class, '\\') ?: '', '\\', '/') . '.php';
    if (str_starts_with($class, 'Livewire\\') && is_file($path)) {
        require $path;
    }
});
require getenv('LIVEWIRE_DIR') . '/src/helpers.php';
require __DIR__ . '/Note.php';

config(['cache.default' => 'file']);
Route::middlewareGroup('web', [StartSession::class, VerifyCsrfToken::class]);
app()->register(Illuminate\Validation\ValidationServiceProvider::class);
app()->register(\Livewire\LivewireServiceProvider::class);
Livewire::component('note', Tidings\Tests\Note::class);

Route::get('components/{id}', static fn (int $id) => view('livewire.page', [
    'team' => DB::table('teams')->find($id),
]))->middleware('web');
