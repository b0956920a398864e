"""A caller who takes all that they can leaves room for an ordinary one."""

import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import greedy
import httpx
import pytest
from greedy import MIB, Site
from live import TLS, App, only
from test_memory import peak
from test_scheduling import PAUSE
from waiting import PATIENCE_S, wait_for

BUDGET_BYTES = 256 * MIB


@pytest.fixture(autouse=True)
def linux() -> None:
    if not Path("/proc/self/status").exists():
        pytest.skip("the tests of memory use: run them on Linux")


def assert_serves_others(site: Site) -> None:
    for use in [site.read, site.subscribe, site.mutate, site.stream]:
        use()
    assert site.app.http.get("/readyz").is_success
    assert peak(site.app) < 1.15 * BUDGET_BYTES


@only("sqlite")
@pytest.mark.parametrize(
    ("take", "holder", "error"),
    [
        (greedy.large_rows, "guests at 127.0.0.1", None),
        (greedy.growing_joins, "user eve", "memory-limit"),
        (greedy.growing_lists, "user eve", "memory-limit"),
        (greedy.shapes, "token", None),
    ],
)
def test_results_stay_within_the_budget(app: App, take, holder: str, error: str | None) -> None:
    site = Site(app, BUDGET_BYTES, volume_bytes=100 * MIB)
    with ExitStack() as stack:
        take(site, stack)
        wait_for(lambda: error in site.errors if error else site.errors)
        assert_serves_others(site)
        holders = app.http.get(f"{app.admin}/readyz").json()["memory"]["holders"]
        # A burst of growth can end all of them.
        assert holders or error
        assert all(entry["name"].startswith(holder) for entry in holders)
    if take is not greedy.shapes:
        wait_for(lambda: app.metric("memory_largest_holder_bytes") == 0)
        wait_for(lambda: app.get("pages?after=0").is_success)


@only("sqlite")
@pytest.mark.parametrize(
    ("take", "volume_mib", "errors"),
    [
        (greedy.finite_streams, 60, ["busy"]),
        (greedy.held_streams, 12, []),
        (greedy.channels, 20, []),
        (greedy.event_log, 8, []),
        (greedy.documents, 3, []),
    ],
)
def test_stores_follow_the_budget(app: App, take, volume_mib: int, errors: list[str]) -> None:
    site = Site(app, BUDGET_BYTES, volume_mib * MIB)
    take(site, ExitStack())
    assert site.errors == errors
    assert app.metric("channels_history_bytes") <= BUDGET_BYTES // 16
    assert_serves_others(site)


@only("sqlite")
def test_a_token_leaves_idempotency_keys_to_another(app: App) -> None:
    app.env["TIDINGS_LIMITS_WEB_IDEMPOTENCY_KEYS"] = "16"
    app.expected_warnings.append("this token has its share of 16 idempotency keys")
    site = Site(app, 0, 0)

    def write(token: dict[str, str], key: int) -> httpx.Response:
        headers = token | {"Idempotency-Key": str(key)}
        return app.http.put("/v1/documents/a.md", content=f"# {key}", headers=headers)

    assert sum(write(site.greedy_token, key).is_success for key in range(16)) == 14
    app.stop()
    app.start()
    assert int(write(site.greedy_token, 16).headers["Retry-After"]) > 23 * 3600
    assert write(site.token, 0).is_success


@only("postgres")
def test_waiting_mutations_leave_a_connection_to_another_tenant(app: App) -> None:
    app.sql("create table items (id int primary key, n int); insert into items values (1), (2)")
    app.env["TIDINGS_DATABASE_TIMEOUT_MS"] = app.env["TIDINGS_LIMITS_WEB_REQUEST_TIMEOUT_MS"] = (
        "600000"
    )
    app.start("""[mutations.touch]
        sql = "update items set n = 1 where id = :id"
        policy = "claims.sub != null"
    """)
    waiting = "select count(*) from pg_stat_activity where wait_event_type = 'Lock'"
    waiting += " and datname = current_database()"
    with ThreadPoolExecutor(12) as pool, app.connect() as importer, importer.transaction():
        importer.execute("select from items where id = 1 for update")
        hers = [pool.submit(app.mutate, "touch", {"id": 1}, sub="eve") for _ in range(12)]
        wait_for(lambda: app.select(waiting)[0]["count"] >= 3)
        assert app.mutate("touch", {"id": 2}, sub="ann").is_success
        assert app.select(waiting) == [{"count": 3}]
    assert all(call.result().is_success for call in hers)


@only("postgres")
def test_guests_take_turns_by_address(app: App) -> None:
    # Each read takes longer than a batch should, so no two share one.
    app.sql(f"""{PAUSE};
        create function slow(task integer) returns integer immutable strict language plpgsql as $$
            begin perform pg_sleep(0.03); return pause(task); end $$;
        create table items (id int primary key);
        insert into items values (1)""")
    app.env["TIDINGS_DATABASE_CONNECTIONS"] = "1"
    app.env["TIDINGS_DATABASE_TIMEOUT_MS"] = app.env["TIDINGS_LIMITS_WEB_REQUEST_TIMEOUT_MS"] = (
        "600000"
    )
    app.start("""[queries.search]
        sql = "select slow(id + :n) as id from items"
        policy = "true"
    """)
    transport = httpx.HTTPTransport(local_address="127.0.0.2", verify=TLS)
    other = httpx.Client(base_url=app.url, transport=transport, timeout=PATIENCE_S)
    app.sql("select pg_advisory_lock(0, task) from generate_series(2, 11) task")
    with ThreadPoolExecutor(11) as pool, other:
        for number in range(1, 11):
            pool.submit(app.get, f"search?n={number}")
            wait_for(lambda total=number: app.metric("queries_results") == total)
        search = pool.submit(other.get, "/v1/queries/search?n=0")
        wait_for(lambda: app.metric("queries_results") == 11)
        # The running search, and one more turn of the first guest's.
        app.sql("select pg_advisory_unlock(0, 2), pg_advisory_unlock(0, 3)")
        try:
            assert search.result().is_success
        finally:
            app.sql("select pg_advisory_unlock_all()")


@only("sqlite")
def test_a_stalled_reader_leaves_little_in_the_kernel(app: App) -> None:
    Site(app, 0, 0)
    port = int(app.url.rpartition(":")[2])
    with socket.socket() as reader:
        reader.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
        reader.connect(("127.0.0.1", port))
        reader.sendall(b"GET /v1/queries/pages?after=0 HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
        reader.recv(1)
        # Another response of that size has been sent whole meanwhile.
        assert len(app.rows("pages?after=0")) == 40
        pair = f":{port:04X} 0100007F:{reader.getsockname()[1]:04X} 01 "
        unsent = Path("/proc/net/tcp").read_text().partition(pair)[2][:8]
        assert 0 < int(unsent, 16) < 256 << 10
