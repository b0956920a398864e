"""The routes. The console lists open pages by these patterns."""

from django.contrib.auth.views import LoginView, LogoutView
from django.urls import path

from . import views

urlpatterns = [
    path("", views.tickets, name="tickets"),
    path("tickets/<int:pk>", views.ticket, name="ticket"),
    path("tickets/<int:pk>/close", views.close, name="close"),
    path("login", LoginView.as_view(), name="login"),
    path("logout", LogoutView.as_view(), name="logout"),
]
