from django.contrib.auth.models import User
from django.db import models


class Project(models.Model):
    name = models.CharField(max_length=100)


class Issue(models.Model):
    project = models.ForeignKey(Project, models.CASCADE, related_name="issues")
    assignee = models.ForeignKey(User, models.PROTECT)
    title = models.CharField(max_length=200)
    is_done = models.BooleanField()
    priority = models.IntegerField()


class Comment(models.Model):
    issue = models.ForeignKey(Issue, models.CASCADE, related_name="comments")
    author = models.ForeignKey(User, models.PROTECT)
    body = models.TextField()


class Label(models.Model):
    issue = models.ForeignKey(Issue, models.CASCADE, related_name="labels")
    name = models.CharField(max_length=50)


class Notice(models.Model):
    """Every page shows the latest ones."""

    body = models.TextField()


class Tenant(models.Model):
    name = models.CharField(max_length=100)


class Note(models.Model):
    """It names its tenant by each kind of key. `prepare` adds a foreign key that cascades."""

    tenant = models.ForeignKey(Tenant, models.DO_NOTHING, db_constraint=False)
    tenant_uuid = models.UUIDField(db_index=True)
    tenant_slug = models.SlugField()
    title = models.CharField(max_length=200)


class Ticket(models.Model):
    title = models.CharField(max_length=200)
    status = models.CharField(max_length=200)
    views = models.IntegerField()


class Draft(models.Model):
    author = models.CharField(max_length=150)


class Archive(models.Model):
    """No page reads it."""

    body = models.CharField(max_length=100)
