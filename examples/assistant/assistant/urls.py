"""The routes. `key` is the ID that `useChat` gave the question."""

from django.contrib.auth.views import LoginView, LogoutView
from django.contrib.staticfiles.urls import staticfiles_urlpatterns
from django.urls import path

from . import views

urlpatterns = [
    path("", views.chat, name="chat"),
    path("api/chat", views.ask),
    path("api/chat/<slug:key>/stream", views.resume),
    path("api/chat/<slug:key>/stop", views.stop),
    path("login", LoginView.as_view(), name="login"),
    path("logout", LogoutView.as_view(), name="logout"),
    *staticfiles_urlpatterns(),
]
