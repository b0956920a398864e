"""The views, which know nothing of Tidings."""

from django.contrib import messages
from django.core.paginator import Paginator
from django.db.models import Count
from django.forms import modelform_factory
from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect, render
from django.views.decorators.http import require_POST

from .models import Comment, Ticket

TicketForm = modelform_factory(Ticket, fields=["title"])
CommentForm = modelform_factory(Comment, fields=["text"], labels={"text": "Comment"})


def tickets(request: HttpRequest) -> HttpResponse:
    form = TicketForm(request.POST or None)
    if form.is_valid():
        form.instance.author = request.user
        messages.success(request, f"Ticket {form.save().pk} is open.")
        return redirect("tickets")
    rows = Ticket.objects.filter(is_closed=False).annotate(comment_count=Count("comments"))
    paginator = Paginator(rows.select_related("author").order_by("-id"), 10)
    page = paginator.get_page(request.GET.get("page"))
    return render(request, "tickets.html", {"page": page, "form": form})


def ticket(request: HttpRequest, pk: int) -> HttpResponse:
    ticket = get_object_or_404(Ticket.objects.prefetch_related("comments__author"), pk=pk)
    form = CommentForm(request.POST or None)
    if form.is_valid():
        form.instance.ticket = ticket
        form.instance.author = request.user
        form.save()
        return redirect(ticket)
    return render(request, "ticket.html", {"ticket": ticket, "form": form})


@require_POST
def close(request: HttpRequest, pk: int) -> HttpResponse:
    Ticket.objects.filter(pk=pk).update(is_closed=True)
    return redirect("tickets")
