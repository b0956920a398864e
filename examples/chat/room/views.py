"""The room: a page, a stream of what changes on it, and two ways to change it.

Every view returns immediately, including `events`: Tidings keeps that stream open.
"""

import time
from threading import Thread

from django.http import HttpResponse
from django.shortcuts import redirect, render
from django.template.loader import render_to_string
from django.views.decorators.http import require_POST

from . import tidings
from .models import Message


def room(request):
    # Read the position first, so that a message posted in between is repeated rather than lost.
    position = tidings.position("room")
    messages = reversed(Message.objects.order_by("-id")[:50])
    return render(request, "room.html", {"position": position, "messages": messages})


def events(request):
    return HttpResponse(headers={"M0-Hold": "stream", "M0-Channel": "room"})


@require_POST
def say(request):
    author, text = request.POST["author"][:40], request.POST["text"][:1000]
    show(Message.objects.create(author=author, text=text))
    return redirect("room")


@require_POST
def work(request):
    author = request.POST["author"][:40]
    job = Message.objects.create(author=author, text="is counting the stars", progress=0)
    show(job)
    # In production this would be a task queue worker, which publishes in the same way.
    Thread(target=count_stars, args=[job], daemon=True).start()
    return redirect("room")


def count_stars(job):
    while job.progress < 100:
        time.sleep(0.2)
        job.progress += 2
        job.save()
        show(job)


def show(message):
    """Adds or updates the message on every open page."""
    tidings.publish("room", render_to_string("message.html", {"message": message}))
