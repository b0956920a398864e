"""The pages. Each of a signed-in user also reads its session, that user, and the notices."""

from time import monotonic, sleep
from typing import Any
from uuid import uuid4

from django.contrib.auth.decorators import login_required
from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, render
from django.urls import path
from django.views.decorators.cache import cache_page

from .keys import SLOW_PROJECT
from .models import Draft, Issue, Note, Notice, Project, Ticket


def page(request: HttpRequest, template: str, **context: Any) -> HttpResponse:
    notices = Notice.objects.order_by("-id")[:5]
    return render(request, template, {"user": request.user, "notices": notices, **context})


def list_context(project_id: int) -> dict[str, Any]:
    project = get_object_or_404(Project, pk=project_id)
    issues = project.issues.select_related("assignee").prefetch_related("comments", "labels")
    return {
        "project": project,
        "open_count": project.issues.filter(is_done=False).count(),
        "issues": issues.order_by("priority", "id")[:25],
    }


@login_required
def issue_list(request: HttpRequest, project_id: int) -> HttpResponse:
    return page(request, "list.html", **list_context(project_id))


@cache_page(600)
def public_list(request: HttpRequest, project_id: int) -> HttpResponse:
    response = render(request, "list.html", list_context(project_id))
    response["Render-Id"] = uuid4().hex
    return response


@login_required
def issue_detail(request: HttpRequest, issue_id: int) -> HttpResponse:
    issue = get_object_or_404(Issue.objects.select_related("project", "assignee"), pk=issue_id)
    comments = issue.comments.select_related("author").order_by("id")
    return page(request, "detail.html", issue=issue, comments=comments)


@login_required
def report(request: HttpRequest, project_id: int) -> HttpResponse:
    """Its template counts the comments of each issue: an N+1 loop."""
    project = get_object_or_404(Project, pk=project_id)
    return page(request, "report.html", project=project, issues=project.issues.order_by("id")[:5])


@login_required
def notes(request: HttpRequest, **key: Any) -> HttpResponse:
    return page(request, "notes.html", notes=Note.objects.filter(**key).order_by("id"))


@login_required
def ticket_detail(request: HttpRequest, ticket_id: int) -> HttpResponse:
    """Counts a visit by saving the whole row, which undoes any edit since it was read."""
    ticket = get_object_or_404(Ticket, pk=ticket_id)
    ticket.views += 1
    ticket.save()
    return page(request, "notes.html", notes=[ticket])


@login_required
def editor(request: HttpRequest) -> HttpResponse:
    Draft.objects.create(author=request.user.username)
    return page(request, "base.html")


def dashboard(request: HttpRequest, project_id: int) -> HttpResponse:
    """Waits as for another service, so that the budget limits its refetches, and not the CPU."""
    started_at = monotonic()
    project = get_object_or_404(Project, pk=project_id)
    if project.name == "unavailable":
        return HttpResponse(status=503)
    sleep(2 if project_id == SLOW_PROJECT else 0.02)
    response = render(request, "notes.html", {"notes": [{"title": project.name}]})
    response["Render-Span"] = f"{started_at} {monotonic()}"
    return response


def about(request: HttpRequest) -> HttpResponse:
    """Runs no statement."""
    return render(request, "base.html")


urlpatterns = [
    path("about/", about),
    path("projects/<int:project_id>/", issue_list),
    path("public/<int:project_id>/", public_list),
    path("issues/<int:issue_id>/", issue_detail),
    path("reports/<int:project_id>/", report),
    path("tickets/<int:ticket_id>/", ticket_detail),
    path("editor/", editor),
    path("dashboards/<int:project_id>/", dashboard),
    path("notes/integer/<int:tenant>/", notes),
    path("notes/UUID/<uuid:tenant_uuid>/", notes),
    path("notes/text/<slug:tenant_slug>/", notes),
]
