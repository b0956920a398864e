<?php

declare(strict_types=1);

namespace Tidings\Tests;

use Illuminate\Contracts\View\View;
use Illuminate\Support\Facades\DB;
use Livewire\Component;

/** Shows a note. A title such as "502" is the status with which its own requests fail. */
final class Note extends Component
{
    public int $noteId;
    public string $draft = '';

    public function save(): void
    {
        DB::table('notes')->where('id', $this->noteId)->update(['title' => $this->draft]);
    }

    public function renderNothing(): void
    {
        $this->skipRender();
    }

    public function render(): View
    {
        $title = DB::table('notes')->where('id', $this->noteId)->value('title');
        abort_if(is_numeric($title) && request()->isMethod('POST'), (int) $title);
        return view('livewire.note', ['title' => $title]);
    }
}
