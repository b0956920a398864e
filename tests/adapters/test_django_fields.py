"""Every built-in field of Django, `select_related`, and values that Django writes into the SQL."""

import base64
import json
import random
from datetime import date, time, timedelta
from decimal import Decimal
from functools import partial

import pytest
from django.contrib.postgres import fields as postgres
from django.contrib.postgres import search, signals
from django.core.serializers.json import DjangoJSONEncoder
from django.db import connection, connections, models
from django.db.models import Avg, Case, Count, Exists, F, Func, OuterRef, Q, Sum, Value, When
from django.db.models import functions as fn
from django.db.models.expressions import RawSQL, Window
from django.db.models.fields.json import KT
from django_tracker import Issue, Person
from live import only
from orm_oracle import (
    DURATIONS,
    SEED,
    START,
    TEXTS,
    USER,
    UUIDS,
    Writer,
    as_javascript,
    assert_followed_exactly,
    assert_stays_equal,
    row_mapper,
    serve,
)
from psycopg.types.range import Range
from test_django_adapter import Orm, connect
from tidings import UnsupportedQuery
from tidings import django as adapter
from tidings.orm import decoders
from tidings.orm.parameters import from_psycopg

LATER = START + timedelta(microseconds=120_007)
ADDRESSES = ["192.0.2.1", "2001:db8::1"]
BYTES = [b"", b"\0", b"\xfb\xff", bytes(range(256))]
PRICES = [Decimal("-7.50"), Decimal(0)]


def field(kind, values, *args, **options):
    return kind(*args, null=True, **options), values


def generated(expression, output_field, is_stored=True):
    options = {"expression": expression, "output_field": output_field, "db_persist": is_stored}
    return models.GeneratedField(**options), None


def ranges(lower, upper):
    return [Range(lower, upper), Range(None, upper, "(]"), Range(lower, None), Range(empty=True)]


PORTABLE_FIELDS = {
    "big": field(models.BigIntegerField, [-(2**63), 2**53 + 1]),
    "binary": field(models.BinaryField, BYTES),
    "flag": field(models.BooleanField, [True, False]),
    "char": field(models.CharField, TEXTS, max_length=50),
    "day": field(models.DateField, [date.min, date(2026, 1, 31)]),
    "at": field(models.DateTimeField, [START, LATER]),
    "price": field(models.DecimalField, PRICES, max_digits=8, decimal_places=2),
    "duration": field(models.DurationField, DURATIONS),
    "email": field(models.EmailField, ["ann@example.com"]),
    "file": field(models.FileField, ["a/b.txt", ""]),
    "file_path": field(models.FilePathField, ["/a/b"]),
    "ratio": field(models.FloatField, [0.1, -1e300, 2.0]),
    "address": field(models.GenericIPAddressField, ADDRESSES),
    "image": field(models.ImageField, ["a.png"]),
    "number": field(models.IntegerField, [0, -7]),
    "document": field(models.JSONField, [{"a": [1.5, None]}, "7", 7, False]),
    "positive_big": field(models.PositiveBigIntegerField, [2**62]),
    "positive": field(models.PositiveIntegerField, [7]),
    "positive_small": field(models.PositiveSmallIntegerField, [7]),
    "slug": field(models.SlugField, ["a-b"]),
    "small": field(models.SmallIntegerField, [-7]),
    "text": field(models.TextField, TEXTS),
    "alarm": field(models.TimeField, [time(0), LATER.time()]),
    "url": field(models.URLField, ["https://example.com/?a=1"]),
    "ref": field(models.UUIDField, UUIDS),
    "doubled": generated(F("price") * 2, models.DecimalField(max_digits=9, decimal_places=2)),
    "same_duration": generated(F("duration"), models.DurationField()),
    # Only migrations can still use these.
    "integers": field(models.CommaSeparatedIntegerField, ["1,2"], max_length=9),
    "old_address": field(models.IPAddressField, ADDRESSES[:1]),
    "old_flag": field(models.NullBooleanField, [True]),
}
SQLITE_FIELDS = {"virtual": generated(F("at"), models.DateTimeField(), is_stored=False)}
POSTGRES_FIELDS = {
    "pairs": field(
        postgres.HStoreField, [{}, {"a": None}, dict(zip(TEXTS, TEXTS[::-1], strict=True))]
    ),
    "numbers": field(postgres.IntegerRangeField, ranges(-1, 5)),
    "bigs": field(postgres.BigIntegerRangeField, ranges(0, 2**40)),
    "prices": field(postgres.DecimalRangeField, ranges(*PRICES)),
    "days": field(postgres.DateRangeField, ranges(date(2026, 1, 31), date(2027, 1, 1))),
    "times": field(postgres.DateTimeRangeField, ranges(START, LATER)),
    "vector": field(search.SearchVectorField, ["tea:1 cup:2"]),
    "terms": field(search.SearchQueryField, ["tea & cup"]),
    "old_document": field(postgres.JSONField, [{"a": 1}]),
    "ci_char": field(postgres.CICharField, ["Tea"], max_length=9),
    "ci_email": field(postgres.CIEmailField, ["Ann@example.com"]),
    "ci_text": field(postgres.CITextField, ["Tea"]),
}
POSTGRES_FIELDS |= {
    f"{name}_array": field(postgres.ArrayField, [[], [*values, None]], element.clone())
    for name, (element, values) in (PORTABLE_FIELDS | POSTGRES_FIELDS).items()
    # Django cannot save the others in an array.
    if values and not isinstance(element, models.FileField)
}
# These have no column, or are base classes.
WITHOUT_COLUMNS = {
    *("ContinuousRangeField", "ForeignObject", "GenericForeignKey", "GenericRelation"),
    *("ManyToManyField", "RangeField", "RelatedField", "_Float4Field"),
}


def model(name, fields, **meta):
    meta = type("Meta", (), {"app_label": "tracker", "ordering": ["pk"], **meta})
    return type(name, (models.Model,), {"__module__": __name__, "Meta": meta, **fields})


def sample_model(name, fields):
    return model(name, {name: field.clone() for name, (field, _) in fields.items()}), fields


SAMPLES = {
    False: sample_model("SqliteSample", PORTABLE_FIELDS | SQLITE_FIELDS),
    True: sample_model("PostgresSample", PORTABLE_FIELDS | POSTGRES_FIELDS),
}
Team = model("Team", {"id": models.SmallAutoField(primary_key=True), "name": models.TextField()})
Desk = model(
    "Desk",
    {
        "id": models.BigAutoField(primary_key=True),
        "team": models.OneToOneField(Team, models.CASCADE, null=True),
        "booked": models.DurationField(),
    },
)
Lamp = model(
    "Lamp",
    {
        "id": models.AutoField(primary_key=True),
        "desk": models.ForeignKey(Desk, models.CASCADE, null=True),
    },
    order_with_respect_to="desk",
    ordering=[],
)
Shift = model(
    "Shift",
    {
        "pk": models.CompositePrimaryKey("ref", "at"),
        "ref": models.UUIDField(),
        "at": models.DateTimeField(),
        "length": models.DurationField(),
    },
)
RELATED = [Team, Desk, Lamp, Shift]


class Encoder(DjangoJSONEncoder):
    def default(self, value):
        if isinstance(value, models.Model):
            fields = {name: member for name, member in vars(value).items() if name[0] != "_"}
            order = {"_order": value._order} if isinstance(value, Lamp) else {}
            related = {name: getattr(value, name, None) for name in getattr(value, "_shown", [])}
            return fields | order | related
        if isinstance(value, Range):
            return {"lower": value.lower, "upper": value.upper, "bounds": value.bounds}
        if isinstance(value, bytes | memoryview):
            return base64.b64encode(value).decode()
        return super().default(value)


def response(queryset):
    return json.loads(json.dumps(list(queryset.all()), cls=Encoder))


@pytest.fixture(scope="module")
def rows_of(js_client):
    with row_mapper(js_client) as rows_of:
        yield rows_of


@pytest.fixture
def start(app):
    """Creates the tables of some models, and returns `live`."""
    clients = []

    def start(*tables, config=""):
        with connection.schema_editor() as editor:
            for table in tables:
                editor.create_model(table)
        clients.append(serve(app, config))
        return partial(adapter.live, client=clients[-1], user=USER)

    connect(app)
    yield start
    for client in clients:
        client.close()
    connections.close_all()


def subclasses(kind):
    return {found for child in kind.__subclasses__() for found in (child, *subclasses(child))}


def test_no_field_is_forgotten():
    tables = [*RELATED, *(table for table, _ in SAMPLES.values())]
    tested = {type(field) for table in tables for field in table._meta.fields}
    built_in = {kind for kind in subclasses(models.Field) if kind.__module__.startswith("django.")}
    assert {kind.__name__ for kind in built_in - tested} <= WITHOUT_COLUMNS


def test_every_field_arrives_as_django_prints_it(app, start, rows_of):
    if app.is_postgres:
        app.sql("create extension hstore; create extension citext")
        signals.get_hstore_oids.cache_clear()
        signals.get_citext_oids.cache_clear()
        signals.register_type_handlers(connection)
    sample, fields = SAMPLES[app.is_postgres]
    live = start(sample, *RELATED)
    samples = sample.objects.all()
    stored = {name: values for name, (_, values) in fields.items() if values}

    def write():
        first = samples.count()
        for at in range(first, first + len(DURATIONS)):
            samples.create(**{name: values[at % len(values)] for name, values in stored.items()})
        Shift.objects.create(ref=UUIDS[1], at=LATER + timedelta(first), length=DURATIONS[2])

    app.writer = type("Writer", (), {"write": staticmethod(write)})
    samples.create()
    write()
    total = samples.order_by().filter(duration__range=[timedelta(-9), timedelta(9)])
    querysets = {
        "values": samples.values(),
        "computed": total.values(all=Value(timedelta(1))).annotate(
            Sum("duration"), Avg("duration")
        ),
        "composite": Shift.objects.values("length", "pk", "at"),
        "composite tuples": Shift.objects.values_list("pk", "length"),
        "composite alone": Shift.objects.values_list("pk", flat=True),
        "composite instances": Shift.objects.all(),
        "by duration": samples.filter(duration__lt=timedelta(0), binary__in=BYTES).values("id"),
    }
    if app.is_postgres:
        querysets |= {
            "by range": samples.filter(times__overlap=Range(START, None), numbers__contains=2),
            "by pairs": samples.filter(pairs__contains={TEXTS[2]: TEXTS[-3]}),
        }
        querysets |= {name: querysets[name].values("id") for name in ("by range", "by pairs")}
    queries = {name: live(queryset) for name, queryset in querysets.items()}
    assert rows_of(live(samples)) == rows_of(queries["values"])
    assert live(querysets["composite"], key=["pk"])["reader"] == {"sub": str(USER)}
    assert_stays_equal(app, queries, lambda name: response(querysets[name]), rows_of, rounds=1)

    app.stop()
    for name, queryset in querysets.items():
        assert as_javascript(rows_of(live(queryset))) == as_javascript(response(queryset)), name


@only("postgres")
def test_any_interval_becomes_the_duration_that_django_makes_of_it(app, rows_of):
    rng = random.Random(SEED)
    intervals = [timedelta.max, timedelta(days=-(10**8), microseconds=1)]
    for _ in range(500):
        limits = {"mon": 40, "day": 10**6, "hour": 100, "second": 10**5, "microsecond": 10**7}
        parts = [f"{rng.randint(-limit, limit)} {unit}" for unit, limit in limits.items()]
        intervals.append(" ".join(rng.sample(parts, rng.randint(1, len(parts)))))
    sql = "select value::interval, value::interval::text from unnest(%s::text[]) value"
    rows = app.db.execute(sql, [[str(value).replace(",", "") for value in intervals]]).fetchall()
    query = {
        "columns": [{"name": "value"}],
        "rows": [{"row": {"value": text}} for _, text in rows],
        "mapping": {"version": 1, "row": [0, *decoders.INTERVAL]},
    }
    assert rows_of(query) == [DjangoJSONEncoder().default(value) for value, _ in rows]


def test_related_instances_are_nested(app, start, rows_of):
    live = start(*RELATED, Person, Issue)
    teams = [Team.objects.create(name=name) for name in ["red", "blue"]]
    desks = [Desk.objects.create(team=team, booked=DURATIONS[2]) for team in [teams[0], None]]
    for desk in [*desks, None]:
        Lamp.objects.create(desk=desk)

    def write():
        Team.objects.update(name="green")
        Desk.objects.filter(team=None).update(team=teams[1])

    app.writer = type("Writer", (), {"write": staticmethod(write)})
    lamps = Lamp.objects.order_by("id")
    long = models.FilteredRelation("desk", condition=Q(desk__booked__gt=timedelta(0)))
    querysets = {
        "desk.team": lamps.select_related("desk__team").annotate(n=F("id") + 1),
        "desk": Team.objects.select_related("desk").defer("desk__booked"),
        "long": Team.objects.annotate(long=long).select_related("long"),
        "empty": lamps.select_related("desk").none(),
    }

    def expected(name):
        rows = list(querysets[name].all())
        for parent in rows:
            for attribute in name.split("."):
                if parent:
                    parent._shown = [attribute]
                    parent = getattr(parent, attribute, None)
        return json.loads(json.dumps(rows, cls=Encoder))

    queries = {name: live(queryset) for name, queryset in querysets.items()}
    keys = [origin["key"] for origin in queries["desk.team"]["mapping"]["origins"]]
    assert keys == [[["id"]], [["desk", "id"]], [["desk", "team", "id"]]]
    assert_stays_equal(app, queries, expected, rows_of, rounds=1)
    with pytest.raises(UnsupportedQuery, match="`assignee__password`"):
        live(Issue.objects.select_related("assignee"))
    assert live(Issue.objects.select_related("assignee").defer("assignee__password"))

    app.stop()
    for name, queryset in querysets.items():
        assert rows_of(live(queryset)) == expected(name), name
    stale = live(lamps, tenant=3)
    assert (stale["reader"], stale["rows"][1]["key"]) == ({"sub": "7", "tenant": "3"}, ["#1"])


def inlined_querysets():
    issues = Issue.objects.order_by()
    ids = Issue.objects.values("id")

    def counted(key):
        return issues.annotate(key=key).values("key").annotate(count=Count("id"))

    days = counted(fn.TruncDay("created"))
    keys = {
        "case": Case(When(points__gt=3, then=Value("big")), default=Value("small")),
        "bucket": F("points") / 3,
        "json": KT("meta__a__n"),
        "concat": fn.Concat("state", Value("-"), "title", output_field=models.TextField()),
        "exists": Exists(Person.objects.filter(id=OuterRef("assignee"), name__in=["ann", "bob"])),
    }
    joined = Func("state", Value("-"), "title", function="concat", output_field=models.TextField())
    return {
        "window": days.annotate(rank=Window(fn.Rank(), order_by="key")).order_by("key"),
        "hidden group": days.order_by("key").values("count"),
        **{name: counted(key).order_by("key").values("count") for name, key in keys.items()},
        "untyped": ids.annotate(joined=joined),
        "untyped group": counted(joined).order_by("key").values("count"),
        "interval": ids.annotate(
            at=RawSQL("created + interval %s", ["1 day"], Issue.created.field)
        ),
    }


@only("postgres")
def test_values_mean_what_they_do_as_literals(app, start, rows_of):
    live = start(Person, Issue, config="[recordings]")
    app.writer = Writer(Orm())
    querysets = inlined_querysets()
    queries = {name: live(queryset) for name, queryset in querysets.items()}
    assert_stays_equal(app, queries, lambda name: response(querysets[name]), rows_of, rounds=1)

    compiled = [queryset.query.sql_with_params() for queryset in querysets.values()]
    assert_followed_exactly(app, [from_psycopg(*pair, are_inlined=True) for pair in compiled])
