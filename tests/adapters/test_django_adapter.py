"""`tidings.django.live`, with Django's own result as the oracle."""

import difflib
import inspect
import json
import pickle
import random
import uuid
from datetime import timedelta
from functools import partial

import django_tracker
import psycopg
import pytest
import tidings
from django import test
from django.apps import apps
from django.core.paginator import Paginator
from django.db import connection, connections, models, transaction
from django.db.models import Count, F, Q
from django.db.models.fields.tuple_lookups import Tuple, TupleIn
from django.db.models.functions import Cast, Now, TruncDay
from django.http import JsonResponse
from django.utils import timezone
from django_querysets import PORTABLE, POSTGRES, ids, issues, people
from django_tracker import Issue, Person
from live import only
from orm_oracle import (
    ROW_SECURITY,
    SEED,
    SET_CLAIMS,
    TENANT,
    USER,
    Writer,
    as_javascript,
    assert_lists_share_a_plan,
    assert_stays_equal,
    await_rows,
    row_mapper,
    serve,
)
from tidings import UnsupportedQuery
from tidings import django as adapter
from tidings.django.columns import decoder
from tidings.live import warn_once
from tidings.orm.statement import _default_client


class Orm:
    def insert(self, table, id, values):
        apps.get_model("tracker", table).objects.create(id=id, **values)

    def update(self, table, id, values):
        apps.get_model("tracker", table).objects.filter(id=id).update(**values)

    def delete(self, table, id):
        apps.get_model("tracker", table).objects.filter(id=id).delete()


def connect(app, **overrides):
    database = {"ENGINE": "django.db.backends.sqlite3", "NAME": app.folder / "app.db"}
    if app.is_postgres:
        parts = psycopg.conninfo.conninfo_to_dict(app.database)
        database = {name.removeprefix("db").upper(): value for name, value in parts.items()}
        database["ENGINE"] = "django.db.backends.postgresql"
    connections.close_all()
    connections.settings = connections.configure_settings({"default": database | overrides})
    connections["default"] = connections.create_connection("default")


@pytest.fixture(scope="module")
def rows_of(js_client):
    with row_mapper(js_client) as rows_of:
        yield rows_of


@pytest.fixture
def live(app):
    connect(app)
    with connection.schema_editor() as editor:
        editor.create_model(Person)
        editor.create_model(Issue)
    app.writer = Writer(Orm())
    with serve(app) as client:
        yield partial(adapter.live, client=client, user=USER)
    connections.close_all()


def response(queryset):
    return json.loads(JsonResponse(list(queryset.all()), safe=False).content)


def test_querysets_stay_equal_under_random_writes(app, live, rows_of):
    querysets = PORTABLE | (POSTGRES if app.is_postgres else {})
    # SQLite stores these ties unrounded.
    issues.update(rate=F("rate") / 2, price=F("price") / 2)
    queries = {name: live(queryset) for name, queryset in querysets.items()}
    assert queries["top"]["plan"] == "incremental"
    assert_stays_equal(app, queries, lambda name: response(querysets[name]), rows_of)

    app.stop()
    for name, queryset in querysets.items():
        query = live(queryset)
        assert query["stale"]
        assert as_javascript(rows_of(query)) == as_javascript(response(queryset)), name
    assert live(ids)["id"] == live(ids)["id"] != live(ids, user=USER + 1)["id"]
    with pytest.raises(UnsupportedQuery, match="Reversed.from_db_value.*live endpoint"):
        live(people.values(a=Cast("name", Reversed())))
    with pytest.raises(tidings.ConnectionFailed):
        live(ids, role="reader")
    app.start()
    assert app.http.get("/v1/watch", params={"scope": f"live:{query['handle']}"}).status_code == 410


def test_long_lists_stay_equal_and_all_lengths_share_a_plan(app, live, rows_of):
    titles = issues.values("id", "title")

    def by_ids(ids):
        return titles.filter(id__in=ids)

    def by_tuples(keys):
        # The lookup of `pk__in` for a composite primary key.
        columns = [Issue._meta.get_field(name).cached_col for name in ("id", "project")]
        return titles.filter(TupleIn(Tuple(*columns), keys))

    def by_conditions(keys):
        conditions = [Q(id=id, project=project) for id, project in keys]
        return titles.filter(Q(*conditions, _connector=Q.OR))

    # For SQLite, Django writes both as a chain of ORs, and SQLite itself refuses one of 1,000.
    by_keys = {by_tuples: 1000, by_conditions: 1000} if app.is_postgres else {by_tuples: 900}
    assert_lists_share_a_plan(app, live, by_ids, by_keys, response, rows_of)


def test_instances_become_the_values_that_they_would_hold(app, live, rows_of):
    querysets = {
        "all": issues.filter(project=1)[:5],
        "only": issues.only("title", "assignee"),
        "defer": people.defer("password").annotate(n=Count("issues")).order_by("id"),
        "alias": issues.only("id").alias(twice=F("points") * 2).filter(twice__gt=0).distinct(),
    }

    def attributes(name):
        rows = [vars(instance) for instance in querysets[name].all()]
        public = [{key: value for key, value in row.items() if key != "_state"} for row in rows]
        return json.loads(JsonResponse(public, safe=False).content)

    queries = {name: live(queryset) for name, queryset in querysets.items()}
    assert rows_of(queries["all"]) == rows_of(live(querysets["all"].values()))
    assert_stays_equal(app, queries, attributes, rows_of, rounds=1)


@only("sqlite")
def test_any_float_becomes_the_decimal_that_django_makes_of_it(app, rows_of):
    connect(app)
    rng = random.Random(SEED)
    divisors = [3e-9, 1, 3, 8, 10, 200, 1000, 2**30, 2e8, 1e11]
    numbers = [rng.randint(-9999, 9999) / rng.choice(divisors) for _ in range(2000)]
    column = {"name": "n", "type": "any", "db_type": None}
    query = {"columns": [column], "rows": [{"row": {"n": number}} for number in numbers]}
    fields = [models.DecimalField(max_digits=40, decimal_places=places) for places in [0, 2, 8, 18]]
    stored = [models.expressions.Col("issue", field) for field in fields]
    for expression in [*stored, Cast("price", models.DecimalField())]:
        convert = connection.ops.get_decimalfield_converter(expression)
        mapping = {"version": 1, "row": [0, *decoder(expression, connection, column)]}
        expected = [str(convert(number, expression, connection)) for number in numbers]
        assert rows_of(query | {"mapping": mapping}) == expected


def test_a_view_becomes_live_by_changing_three_lines(app, live, rows_of, monkeypatch):
    views = [django_tracker.before, django_tracker.after]
    changes = difflib.ndiff(*(inspect.getsourcelines(view)[0][1:] for view in views))
    assert sum(line.startswith("+") for line in changes) == 3

    monkeypatch.setenv("TIDINGS_URL", app.url)
    monkeypatch.setenv("TIDINGS_TOKEN", app.sql_token)
    _default_client.cache_clear()
    connect(app, ATOMIC_REQUESTS=True)
    with connection.schema_editor() as editor:
        for name in ["contenttypes.ContentType", "auth.Permission", "auth.Group", "auth.User"]:
            editor.create_model(apps.get_model(name))
    browser = test.Client()
    with pytest.raises(ValueError, match="not signed in"):
        browser.get("/after/1")
    browser.force_login(apps.get_model("auth.User").objects.create(id=USER))
    queries = browser.get("/after/1").json()
    assert_stays_equal(app, queries, lambda name: browser.get("/before/1").json()[name], rows_of, 2)


def test_the_last_page_of_a_paginator_grows_to_its_size(app, live, rows_of):
    later = ids.filter(id__gt=16)
    paginators = {
        "first": (ids, 1, {"per_page": 10}),
        "last": (ids, 2, {"per_page": 10}),
        "descending": (ids.order_by("-id"), 1, {"per_page": 18}),
        "new": (later, 1, {"per_page": 3}),
        "union": (later.order_by().union(later.order_by()).order_by("id"), 1, {"per_page": 3}),
        "orphans": (ids, 2, {"per_page": 8, "orphans": 7}),
        "sliced": (ids[:18], 2, {"per_page": 10}),
        "instances": (issues.filter(id__gt=15), 1, {"per_page": 4}),
    }

    def page(name):
        queryset, number, options = paginators[name]
        rows = Paginator(queryset.all(), **options).page(number).object_list
        return rows.values("id") if name == "instances" else rows

    queries = {name: live(page(name)) for name in paginators}
    assert all(rows_of(queries[name]) == response(page(name)) for name in paginators)
    shortened = live(page("last")[:2])
    assert pickle.loads(pickle.dumps(page("last")))[0] == {"id": 11}
    for id in range(17, 23):
        app.writer.write_issue(id)
    assert_stays_equal(app, queries, lambda name: response(page(name)), rows_of, rounds=0)
    assert_stays_equal(app, {"two": shortened}, lambda _: response(ids[10:12]), rows_of, rounds=0)


def test_orphans_move_between_the_pages_of_a_paginator(app, live, rows_of, monkeypatch):
    later = ids.filter(id__gt=10)
    querysets = {
        "plain": later,
        "grouped": later.annotate(count=Count("project")).order_by("id"),
        "sliced": ids[10:19],
        "union": later.order_by().union(later.order_by()).order_by("id"),
    }

    def page(key):
        paginator = Paginator(querysets[key[:-1]].all(), 3, orphans=2)
        number = int(key[-1])
        return paginator.page(number).object_list if number <= paginator.num_pages else ids.none()

    def write():
        last = next(last_ids)
        app.sql(f"delete from {Issue._meta.db_table} where id >= {last}")
        app.writer.write_issue(last)

    last_ids = iter([17, 18, 19, 20, 18, 15, 16])
    monkeypatch.setattr(app.writer, "write", write)
    queries = {name + number: live(page(name + number)) for name in querysets for number in "12"}
    assert_stays_equal(app, queries, lambda key: response(page(key)), rows_of, rounds=7)


def test_the_current_time_advances_with_refresh_and_is_otherwise_reported(app, live, caplog):
    def warning(queryset, **options):
        caplog.clear()
        live(queryset, **options)
        return caplog.text

    warn_once.cache_clear()
    recent = ids.filter(project__gte=0, created__lte=timezone.now(), id__gt=16)
    query = live(recent, refresh="1s")
    assert "parameter 1 is the current time, so it advances" in caplog.text
    app.writer.write_issue(17)
    issues.filter(id=17).update(created=timezone.now())
    await_rows(app, query, [{"id": 17}])

    now = timezone.now()
    since = ids.filter(created__gt=now)
    assert "stays fixed" in warning(since)
    assert not warning(since)
    assert "stays fixed" in warning(since.filter(created__lt=Now()), refresh="1m")
    assert "does not advance" in warning(ids.filter(created__gte=now - timedelta(7)), refresh="1m")
    assert not warning(ids.filter(created__gte=now - timedelta(7)))
    assert not warning(ids.filter(created=now), refresh="1m")
    assert not warning(ids.filter(created__in=[now, now - timedelta(seconds=1)]), refresh="1m")


@only("sqlite")
def test_code_that_runs_when_an_instance_is_loaded_is_refused(app, live, monkeypatch):
    def hide(instance, **_):
        instance.title = ""

    live(issues.all())
    models.signals.post_init.connect(hide, Issue)
    with pytest.raises(tidings.UnsupportedQuery, match="of Issue, even one that a post_init"):
        live(issues.all())
    models.signals.post_init.disconnect(hide, Issue)
    related = issues.select_related("assignee").defer("assignee__password")
    for queryset, model in [(related, Person), (issues.all(), Issue)]:
        monkeypatch.setattr(model, "from_db", model.from_db)
        message = rf"{model.__name__}\.from_db .*allow_load_hooks"
        with pytest.raises(tidings.UnsupportedQuery, match=message):
            live(queryset)
        assert live(queryset, allow_load_hooks=True)["rows"]
        assert live(queryset.values("id"))["rows"]


class Reversed(models.TextField):
    def from_db_value(self, value, expression, connection):
        return value[::-1]


class FiltersLate(models.QuerySet):
    def __iter__(self):
        return (row for row in super().__iter__() if row["id"] > 1)


def test_what_would_differ_is_refused(app, live):
    names = Person.objects.values("name")
    for queryset, message in [
        (people, "list the fields"),
        (people.prefetch_related("issues"), "prefetch_related"),
        (issues.select_related("assignee"), "assignee__password"),
        (names.distinct().order_by("password"), "columns of the ordering"),
        (people.order_by().union(people.order_by()).order_by("password").values("id"), "ordering"),
        (people.values_list("id", flat=True).annotate(n=Count("issues")), "hides the column 'n'"),
        (people.values(a=Cast("name", Reversed())), "'a': .*Reversed.from_db_value"),
        (issues.values(a=Cast("meta", models.JSONField(decoder=json.JSONDecoder))), "JSONDecoder"),
        (FiltersLate(Person).values("id"), "overrides __iter__"),
        (issues.values(a=TruncDay("created")), "Asia/Tokyo|django_datetime_trunc"),
        *([] if app.is_postgres else [(ids.filter(title__regex="a"), "regexp")]),
    ]:
        with timezone.override("Asia/Tokyo"), pytest.raises(UnsupportedQuery, match=message):
            live(queryset)
    with pytest.raises(TypeError, match="needs a queryset"):
        live(issues.aggregate(Count("id")))
    with pytest.raises(tidings.ApiError, match="refresh"):
        live(ids.filter(created__lt=Now()))
    assert live(ids.filter(created__lt=Now()), refresh="1m", key=["id"], ttl_s=5)["ttl_s"] == 5

    connect(app, TIME_ZONE="Asia/Tokyo")
    with pytest.raises(UnsupportedQuery, match="time zone.*Asia/Tokyo"):
        live(issues.values("created"))
    connect(app, NAME="postgres" if app.is_postgres else app.folder / "other.db")
    with pytest.raises(UnsupportedQuery, match="is for the database"):
        live(ids)


def test_uncommitted_writes_are_refused_or_arrive_after_the_commit(app, live, rows_of):
    names = people.values_list("name", flat=True)
    with transaction.atomic():
        live(names)
        assert response(names) == rows_of(live(names))
    with transaction.atomic():
        people.update(name="new")
        with pytest.raises(UnsupportedQuery, match="open transaction has written"):
            live(names)
        query = live(names, allow_uncommitted=True)
        assert rows_of(query) == ["ann", "bob", "cy"]
    assert_stays_equal(app, {"names": query}, lambda _: ["new"] * 3, rows_of, rounds=0)


@only("postgres")
def test_the_connections_settings_apply(app, live, rows_of):
    def restrict(execute, sql, params, many, context):
        sql = sql.replace("ORDER", "WHERE id = %s ORDER") + f" /*trace='{uuid.uuid4()}'*/"
        return execute(sql, (*params, 3), many, context)

    with connection.execute_wrapper(restrict):
        assert rows_of(live(ids)) == [{"id": 3}]
        assert live(ids)["id"] == live(ids)["id"]

    with test.override_settings(USE_TZ=False):
        connect(app, OPTIONS={"server_side_binding": True})
        mixed = issues.values("created", day=TruncDay("created"), half=F("points") / 2.0)
        assert rows_of(live(mixed)) == response(mixed)

    role = f"reader_{uuid.uuid4().hex}"
    app.sql(ROW_SECURITY.format(role=role) + TENANT)
    connect(app, OPTIONS={"options": "-c search_path=acme,public"})
    assert rows_of(live(people.values("name"))) == [{"name": "of acme"}]

    connect(app, OPTIONS={"assume_role": role})
    connection.cursor().execute(SET_CLAIMS)
    projects = issues.values_list("project", flat=True)
    assert set(rows_of(live(projects))) == set(rows_of(live(projects, role=None))) == {2}
    with pytest.raises(tidings.ApiError):
        live(people.values("name"))
