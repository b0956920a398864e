"""URL routes."""

from django.urls import path

from . import views

urlpatterns = [
    path("", views.room, name="room"),
    path("events", views.events, name="events"),
    path("say", views.say, name="say"),
    path("work", views.work, name="work"),
]
