"""A URLconf for `recorded_site.py` that runs a statement while it is imported."""

from django.urls import path
from recorded_site import page, read

read("import")
urlpatterns = [path("imported", page)]
