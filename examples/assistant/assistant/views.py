"""Every view returns at once. Tidings keeps the connections open, and sends the answers."""

import json
from threading import Thread
from typing import Any

from django.contrib.auth.decorators import login_required
from django.core.exceptions import BadRequest, PermissionDenied, ValidationError
from django.forms import modelform_factory
from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, render
from django.views.decorators.cache import never_cache
from django.views.decorators.http import require_POST

from . import answers
from .answers import tidings
from .models import Turn

TurnForm = modelform_factory(Turn, fields=["key", "question"])


@login_required
@never_cache
def chat(request: HttpRequest) -> HttpResponse:
    messages = []
    for turn in Turn.objects.filter(user=request.user):
        messages.append(message(turn.key, "user", turn.question))
        # The page resumes an answer that is still streaming.
        if (state := answers.current_state(turn)) != "streaming":
            messages.append(message(turn.answer_id, "assistant", turn.answer, state=state))
    return render(request, "chat.html", {"messages": messages, "user": request.user})


@require_POST
def ask(request: HttpRequest) -> HttpResponse:
    turn = new_turn(request)
    # The stream must exist before a page is sent to it.
    tidings.create_stream(turn.stream_name)
    turn.save()
    Thread(target=answers.produce, args=[turn]).start()
    return hold(turn)


@never_cache
def resume(request: HttpRequest, key: str) -> HttpResponse:
    turn = get_object_or_404(Turn, user=request.user.id, key=key)
    state = answers.current_state(turn)
    if state == "streaming":
        return hold(turn)
    # The answer ended while the page was disconnected, and its stream may have expired.
    chunks = [*answers.opening(turn), answers.delta(turn.answer), answers.finish(state)]
    events = [f"data: {json.dumps(chunk)}\n\n" for chunk in chunks]
    return HttpResponse(events, content_type="text/event-stream")


@require_POST
def stop(request: HttpRequest, key: str) -> HttpResponse:
    turn = get_object_or_404(Turn, user=request.user.id, key=key)
    tidings.close_stream(turn.stream_name, answers.finish("stopped"))
    return HttpResponse(status=204)


def hold(turn: Turn) -> HttpResponse:
    return HttpResponse(headers={"M0-Hold": "finite", "M0-Channel": turn.stream_name})


def new_turn(request: HttpRequest) -> Turn:
    # `useChat` would take the login page of a redirect for an empty answer.
    if not request.user.is_authenticated:
        raise PermissionDenied
    try:
        form = TurnForm(json.loads(request.body), instance=Turn(user=request.user))
        turn = form.save(commit=False)
        turn.validate_constraints()
    except (AttributeError, ValueError, ValidationError) as error:
        raise BadRequest("expected a question and a new key") from error
    return turn


def message(id: str, role: str, text: str, **metadata: str) -> dict[str, Any]:
    return {"id": id, "role": role, "parts": [{"type": "text", "text": text}], "metadata": metadata}
