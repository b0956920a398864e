<!doctype html>
<html>
<head>
  @tidingsScript
  @if (request()->has('off')) <meta name="tidings-drafts" content="off"> @endif
</head>
<body>
  <main id="content" data-live>
    <h1>{{ $team->name }}</h1>
    <livewire:note :note-id="$team->id" />
    <livewire:note :note-id="$team->id + 1" :lazy="request()->has('lazy')" />
    <a href="{{ $team->id + 2 }}" wire:navigate>Next</a>
  </main>
</body>
</html>
