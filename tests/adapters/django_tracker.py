"""A Django application: its models, and one view before and after it became live."""

from pathlib import Path

import django
from django.apps import AppConfig
from django.conf import settings
from django.db import models
from django.http import JsonResponse
from django.urls import path


class Tracker(AppConfig):
    name = __name__
    label = "tracker"
    path = str(Path(__file__).parent)


settings.configure(
    ALLOWED_HOSTS=["testserver"],
    INSTALLED_APPS=[
        *(f"django.contrib.{name}" for name in ["auth", "contenttypes", "sessions"]),
        f"{__name__}.Tracker",
    ],
    MIDDLEWARE=[
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
    ],
    ROOT_URLCONF=__name__,
    SECRET_KEY="of a test",
    SESSION_ENGINE="django.contrib.sessions.backends.signed_cookies",
    TIME_ZONE="UTC",
)
django.setup()


class Person(models.Model):
    name = models.TextField()
    password = models.TextField()

    class Meta:
        db_table = "person"


class State(models.TextChoices):
    OPEN = "open"
    CLOSED = "closed"


class Issue(models.Model):
    id = models.BigAutoField(primary_key=True)
    project = models.IntegerField()
    title = models.CharField(max_length=50)
    state = models.CharField(max_length=10, choices=State)
    done = models.BooleanField()
    points = models.SmallIntegerField()
    big = models.BigIntegerField()
    weight = models.FloatField(null=True)
    price = models.DecimalField(max_digits=8, decimal_places=2)
    rate = models.DecimalField(max_digits=12, decimal_places=8)
    created = models.DateTimeField()
    due = models.DateField(null=True)
    alarm = models.TimeField()
    ref = models.UUIDField()
    meta = models.JSONField()
    assignee = models.ForeignKey(Person, models.CASCADE, null=True, related_name="issues")

    class Meta:
        db_table = "issue"
        ordering = ["id"]


def before(request, project):
    issues = Issue.objects.filter(project=project).order_by("-created", "id")
    rows = issues.values("id", "title", "created", "price", "assignee__name")[:50]
    return JsonResponse({"issues": list(rows)})


def after(request, project):
    from tidings.django import live

    issues = Issue.objects.filter(project=project).order_by("-created", "id")
    rows = issues.values("id", "title", "created", "price", "assignee__name")[:50]
    return JsonResponse({"issues": live(rows, user=request.user.pk)})


urlpatterns = [path("before/<int:project>", before), path("after/<int:project>", after)]
