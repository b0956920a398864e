<!doctype html>
<head><title>Help desk</title> @tidingsScript</head>
<header>{{ $user->username }}</header>
<main id="content" data-live>
  <h1>{{ $count }} open tickets</h1>
  <ul>
    @foreach ($tickets as $ticket)
    <li id="ticket-{{ $ticket->id }}">
      <a href="/tickets/{{ $ticket->id }}">{{ $ticket->title }}</a>
      <small>{{ $ticket->author->username }}, {{ $ticket->comments_count }} comments</small>
    </li>
    @endforeach
  </ul>
</main>
