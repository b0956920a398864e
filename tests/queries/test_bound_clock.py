"""The database's clock replaces a parameter that is the current time, in that value's format."""

from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

from test_handles import Backend, rows

ZONE = "Asia/Kathmandu"


def now(zone=UTC):
    """The current time, but never a whole minute."""
    time = datetime.now(zone)
    return time - timedelta(seconds=1) if time.second == 0 else time


def wall(time):
    return time.replace(tzinfo=None)


def test_each_format_keeps_its_offset_and_its_unit(app):
    app.sql("create table one (id integer primary key); insert into one values (1)")
    app.env["TIDINGS_DATABASE_TIME_ZONE" if app.is_postgres else "TZ"] = ZONE
    if app.is_postgres:
        app.sql(f"alter database {app.db.info.dbname} set timezone = '{ZONE}'")
    app.configure('[live]\ntables = ["one"]\n')
    backend = Backend(app)
    app.start()
    local = ZoneInfo(ZONE)
    formats = [
        ("timestamptz", lambda time: time.isoformat()),
        ("timestamptz", lambda time: str(wall(time.astimezone(local)))),
        ("timestamp", lambda time: str(wall(time))),
        ("timestamp", lambda time: wall(time).isoformat(timespec="seconds") + "Z"),
        ("timestamp", lambda time: str(wall(time.astimezone(local)))),
        ("timestamp", lambda time: time.astimezone(ZoneInfo("America/Lima")).isoformat()),
        ("date", lambda time: time.isoformat()),
        ("bigint", lambda time: int(time.timestamp())),
        ("bigint", lambda time: {"$int": str(int(time.timestamp() * 1000))}),
        ("float8", lambda time: time.timestamp()),
    ]
    for kind, write in formats:
        low, value, high = (f"${n}::{kind}" if app.is_postgres else "?" for n in (1, 2, 3))
        sql = f"select id from one where {value} between {low} and {high}"
        time = now()
        bounds = [write(time + timedelta(minutes=minutes)) for minutes in (-1, 5)]
        params = [bounds[0], write(time), bounds[1]] if app.is_postgres else [write(time), *bounds]
        query = backend.live(sql, *params, refresh="1m")
        assert sum("so it advances" in warning for warning in query["warnings"]) == 1, params
        assert rows(query) == [{"id": 1}], params


def test_a_value_is_kept_unless_refresh_can_only_be_meant_for_it(app):
    app.sql("create table one (id integer primary key); insert into one values (1)")
    app.configure('[live]\ntables = ["one"]\n')
    backend = Backend(app)
    app.start()
    sql = "select id from one where id < cast($1 as bigint)"
    clock = "now()" if app.is_postgres else "date('now')"

    def is_kept(sql, value, **options):
        ids = {backend.live(sql, value - age, **options)["id"] for age in (0, 1)}
        return len(ids) == 2

    milliseconds = int(now().timestamp() * 1000)
    assert not is_kept(sql, milliseconds, refresh="1m")
    assert is_kept(sql, milliseconds)
    assert is_kept(f"{sql} and {clock} is not null", milliseconds, refresh="1m")
    assert is_kept(sql.replace("<", "="), milliseconds, refresh="1m")
    assert is_kept(sql, milliseconds - 20_000, refresh="1m")


def test_the_start_of_a_period_stays_fixed_unless_the_caller_decides(app):
    app.sql('create table posts (id integer primary key, at bigint, "trialEndsAt" bigint)')
    app.configure('[live]\ntables = ["posts"]\n')
    backend = Backend(app)
    app.start()

    def is_kept(condition, **options):
        sql = f"select id from posts where id > 0 and {condition} order by id"
        value = int(now().timestamp() * 1000)
        queries = [backend.live(sql, value - age, refresh="1m", **options) for age in (0, 1)]
        assert ("`fixed_time`" in str(queries[0].get("warnings"))) != bool(options)
        return queries[0]["id"] != queries[1]["id"]

    for condition in ["at > $1", "cast($1 as bigint) <= posts.at", "not (at < $1)"]:
        assert is_kept(condition), condition
        assert not is_kept(condition, fixed_time=False), condition
    for condition in ["at <= $1", '"trialEndsAt" > $1', "at > cast($1 as bigint) - 60000"]:
        assert not is_kept(condition), condition
        assert is_kept(condition, fixed_time=True), condition


def test_a_handle_with_a_moving_time_lasts_a_minute(app):
    app.sql("create table posts (id integer primary key, at timestamp)")
    app.configure('[live]\ntables = ["posts"]\n')
    backend = Backend(app)
    app.start()
    sql = "select id from posts where at < $1"
    week_ago = str(wall(now() - timedelta(days=7)))
    today = str(now().date())
    for query, ttl_s in [
        (backend.live(sql, week_ago), 60),
        (backend.live(sql, today, ttl_s=86_400), 60),
        (backend.live(sql.replace("$1", f"'{week_ago}'")), 60),
        (backend.live(sql, week_ago, ttl_s=30), 30),
        (backend.live(sql, week_ago, fixed_time=True), 3600),
        (backend.live(sql, "2020-01-01 00:00:00"), 3600),
        # The database's clock takes its place.
        (backend.live(sql, str(wall(now())), refresh="1m"), 3600),
    ]:
        assert query["ttl_s"] == ttl_s
        assert datetime.fromisoformat(query["expires_at"]) <= now() + timedelta(seconds=ttl_s + 2)
