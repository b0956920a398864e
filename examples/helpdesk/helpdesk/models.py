"""Tickets and their comments."""

from django.conf import settings
from django.db import models
from django.urls import reverse


class Ticket(models.Model):
    title = models.CharField(max_length=200)
    is_closed = models.BooleanField(default=False)
    author = models.ForeignKey(settings.AUTH_USER_MODEL, models.CASCADE)

    def get_absolute_url(self) -> str:
        return reverse("ticket", args=[self.pk])


class Comment(models.Model):
    ticket = models.ForeignKey(Ticket, models.CASCADE, related_name="comments")
    text = models.CharField(max_length=1000)
    author = models.ForeignKey(settings.AUTH_USER_MODEL, models.CASCADE)

    class Meta:
        ordering = ["id"]
