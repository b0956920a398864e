"""The querysets that must stay equal to Django's own result."""

from datetime import date, time, timedelta
from decimal import Decimal

from django.contrib.postgres.aggregates import ArrayAgg, JSONBAgg, StringAgg
from django.db import models
from django.db.models import Avg, Case, Count, Exists, F, Max, Min, OuterRef, Q, Sum, Value, When
from django.db.models import functions as fn
from django.db.models.expressions import ExpressionWrapper, RawSQL, Subquery, Window
from django.db.models.fields.json import KT
from django_tracker import Issue, Person, State
from orm_oracle import START, TITLES, UUIDS

issues = Issue.objects.all()
ids = issues.values("id")
unordered = issues.order_by()
projects = issues.values("project").order_by("project")
people = Person.objects.order_by("id")
assigned = issues.filter(assignee=OuterRef("pk"))
rank = Window(fn.RowNumber(), partition_by="project", order_by=["-points", "id"])
done_points = unordered.filter(done=True).values("points")
first_points = unordered.filter(project=1).values("points")

PORTABLE = {
    "every type": issues.values(),
    "top": issues.filter(project=1).order_by("-points", "id").values("id", "title")[:5],
    "offset": issues.order_by("-created", "id").values("id", "created")[2:6],
    "open slice": ids[3:],
    "tuples": issues.values_list("done", "id", "ref", "due"),
    "repeated column": issues.values_list("id", "title", "id"),
    "named": issues.values_list("id", "price", named=True),
    "flat": issues.values_list("due", flat=True),
    "join": issues.values("id", "assignee", "assignee__id", "assignee__name"),
    "reverse join": people.order_by("id", "issues__id").values("name", "issues__done"),
    "in": ids.filter(title__in=TITLES[2:], ref__in=UUIDS[:2], state=State.OPEN),
    "like": ids.filter(Q(title__icontains="100%") | Q(title__startswith="it's")),
    "exclude": people.exclude(issues__points=8).values("name"),
    "times": ids.filter(created__gte=START + timedelta(hours=9), alarm__lt=time(20)),
    "dates": ids.filter(Q(due__year=2027) | Q(due__lt=date(2026, 1, 1)) | Q(due=None)),
    "numbers": ids.filter(Q(price__gt=Decimal("0.25"), weight__lt=0.2) | Q(big=2**53 + 1)),
    "arithmetic": issues.values(
        remainder=F("points") % 3,
        quotient=F("points") / 2,
        scaled=F("points") * 1.5,
        cut=ExpressionWrapper(F("points") * 0.3, models.IntegerField()),
    ),
    "decimals": issues.values(a=F("rate") * 3, b=F("points") / Decimal(2), c=F("price") + 1),
    "case": issues.values(size=Case(When(points__gt=3, then=10), When(done=True, then=9))),
    "constants": ids.annotate(a=Value("x"), b=Value(True), c=Value(START), d=Value(UUIDS[1])),
    "condition": issues.values(is_heavy=Q(weight__gt=0)),
    "text": issues.values(a=fn.Concat("title", Value("%"), "state"), n=fn.Length("title")),
    "aggregates": projects.annotate(Sum("price"), Avg("points"), Max("created"), Min("rate")),
    "large sums": projects.annotate(Sum("big"), Sum("weight", default=0), Avg("price")),
    "total": unordered.values(all=Value(1)).annotate(count=Count("id")).values("count"),
    "having": people.annotate(n=Count("issues", filter=Q(issues__done=False)))
    .filter(n__gt=1)
    .values("name", "n"),
    "hidden group": Person.objects.values("password").annotate(n=Count("id")).values("n"),
    "hidden order": people.order_by("password", "id").values("name"),
    "subquery": people.values("name", last=Subquery(assigned.reverse().values("created")[:1])),
    "exists": people.values("id", is_busy=Exists(assigned.filter(points__gt=5))),
    "in subquery": ids.filter(assignee__in=people.filter(name="ann")),
    "distinct": issues.order_by("points").values_list("points", flat=True).distinct(),
    "window": issues.annotate(rank=rank).filter(rank__lte=2).values("id", "price"),
    "union": done_points.union(first_points).order_by("-points")[:4],
    "union all": unordered.values_list("id", "done")
    .union(Person.objects.values_list("id", Value(True)), all=True)
    .order_by("id", "done"),
    "difference": first_points.difference(done_points).order_by("points"),
    "json keys": issues.values("meta__kind", "meta__a", "meta__a__n", text=KT("meta__kind")),
    "json filter": ids.filter(Q(meta__kind="bug") | Q(meta__a__n__gt=0.5), meta__has_key="a"),
    "json object": issues.values(card=fn.JSONObject(id="id", title="title")),
    "raw": ids.annotate(n=RawSQL("points %% %s", [4], models.IntegerField())),
    "empty": issues.none().values("id", "title"),
    "empty in": issues.filter(id__in=[]).values_list("id", flat=True),
}

POSTGRES = {
    "arrays": projects.annotate(
        times=ArrayAgg("created", order_by="id"),
        rates=ArrayAgg("rate", order_by="id"),
        metas=ArrayAgg("meta", order_by="id"),
        numbers=ArrayAgg("big", filter=Q(points=8), order_by="id", default=[1]),
        titles=JSONBAgg("title", order_by="id"),
        states=StringAgg("state", ", ", order_by="id"),
    ),
    "by day": issues.values(day=fn.TruncDay("created")).annotate(n=Count("id")).order_by("day"),
    "parts": issues.values("created__hour", "created__date", month=fn.TruncMonth("due")),
    "interval": issues.values(later=F("created") + timedelta(days=-1, microseconds=5000)),
    "distinct on": issues.order_by("project", "-id").distinct("project").values("title"),
    "contains": ids.filter(Q(meta__contains={"kind": 7}) | Q(title__iregex="^t")),
    "any key": ids.filter(meta__has_any_keys=["a", "b,c"]),
    "float as decimal": issues.values(a=ExpressionWrapper(F("weight") / 3, models.DecimalField())),
}
