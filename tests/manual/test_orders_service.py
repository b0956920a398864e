"""The races and faults of `examples/orders-service` that its guides cannot show."""

import os
import re
import shlex
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from datetime import UTC, datetime
from pathlib import Path

import psycopg
import pytest
from ports import free_port
from terminal import Terminal
from tidings import AggregateDeleted, Append, Client, Event, NotFound, NotPermitted, VersionConflict
from waiting import wait_for

SERVICE = Path(__file__).resolve().parents[2] / "examples/orders-service"
sys.path.append(str(SERVICE))

import customers  # noqa: E402
import failures  # noqa: E402
import projector  # noqa: E402
from projections import PROJECTIONS  # noqa: E402

REVENUE, _, CUSTOMERS = PROJECTIONS
BLOCKED = """select pid, application_name from pg_stat_activity
    where datname = current_database() and wait_event_type = 'Lock'"""


class Service:
    """Tidings with four shards, the database, and the tokens that the README lists."""

    def __init__(self, home: Path, environment: dict[str, str], cleanup: ExitStack) -> None:
        self.cleanup = cleanup
        self.binary = str(Path(os.environ["TIDINGS_BIN"]).resolve())
        self.env = environment | {"HOME": str(home), "PWD": str(home)}
        self.env["TIDINGS_URL"] = f"http://127.0.0.1:{free_port()}"
        config = (SERVICE / "tidings.toml").read_text() + "shards = 4\n"
        (home / "tidings.toml").write_text(config)
        options = re.findall(r"\| `(--read .*)` \|", (SERVICE / "README.md").read_text())
        reader, acme, self.operator_token = (self.add_token(flags) for flags in options)
        self.env["TIDINGS_TOKEN"] = reader
        self.reader = self.connect_log(reader)
        self.acme = self.connect_log(acme)
        self.operator = self.connect_log(self.operator_token)
        self.admin = self.connect_log(self.add_token("--read /.events/ --publish '/.events*/**'"))
        self.start_server()
        self.db = self.connect()
        self.db.execute((SERVICE / "schema.sql").read_text())

    def add_token(self, flags: str) -> str:
        command = [self.binary, "token", "add", *shlex.split(flags)]
        return subprocess.check_output(command, cwd=self.env["PWD"], text=True).strip()

    def connect_log(self, token: str):
        return self.cleanup.enter_context(Client(self.env["TIDINGS_URL"], token)).events

    def connect(self) -> psycopg.Connection:
        db = psycopg.connect(self.env["DATABASE_URL"], autocommit=True)
        return self.cleanup.enter_context(db)

    def spawn(self, command: list, **env: str) -> Terminal:
        terminal = Terminal(command, self.env | env)
        self.cleanup.callback(terminal.stop)
        return terminal

    def start_server(self) -> None:
        http = self.env["TIDINGS_URL"].removeprefix("http://")
        flags = ["--http", http, "--mark", "127.0.0.1:0", "--admin", "127.0.0.1:0"]
        self.server = self.spawn([self.binary, "serve", *flags])
        wait_for(lambda: "/readyz" in self.server.text(), self.server.text)

    def manage(self, *arguments: str, name: str = "") -> Terminal:
        return self.spawn([sys.executable, SERVICE / "manage.py", *arguments], PGAPPNAME=name)

    def rows(self, query: str) -> list[tuple]:
        return self.db.execute(query).fetchall()

    def failed(self) -> list[tuple]:
        return self.rows("select name, version from failures order by name, version")

    def pay(self, name: str, *amounts: object) -> None:
        self.admin.append(name, [Event("paid", {"amount": amount}) for amount in amounts])

    def catch_up(self, projection) -> None:
        projector.follow(self.db, self.reader, projection, until_caught_up=True)

    def wait_for_total(self, euros: int) -> None:
        query = "select sum(euros) from revenue_v1"
        wait_for(lambda: self.rows(query) == [(euros,)], lambda: str(self.rows(query)))


@pytest.fixture
def service(tmp_path, orders_environment, monkeypatch):
    monkeypatch.setenv("ORDERS_EMAIL_KEY", orders_environment["ORDERS_EMAIL_KEY"])
    with ExitStack() as cleanup:
        yield Service(tmp_path, orders_environment, cleanup)


def test_each_kind_of_bad_event_is_recorded_and_leaves_no_part_of_its_batch(service):
    amounts = ["ten", None, True, 1.5, {"a": 1}, 10**30, 2**63 - 1]
    service.pay("acme/orders/first", 1)
    for index, amount in enumerate(amounts):
        service.pay(f"acme/orders/{index}", 1_000, amount)
    events = [Event("paid"), Event("paid", {}), Event("paid", b"\0"), Event("re\0funded")]
    for index, event in enumerate(events):
        service.admin.append(f"globex/orders/{index}", [event])
    service.pay("globex/orders/last", 2)
    service.catch_up(REVENUE)
    assert service.rows("table revenue_v1 order by tenant") == [("acme", 1), ("globex", 2)]
    assert len(service.failed()) == len(amounts) + len(events)

    for index, name in enumerate(["nul\0", "twice", "twice"]):
        registered = Event("registered", {"name": name, "email": "a@example.com"})
        service.admin.append(f"acme/customers/{min(index, 1)}", [registered])
    service.catch_up(CUSTOMERS)
    assert service.rows("select name from customers") == [("twice",)]
    assert service.failed()[:2] == [("acme/customers/0", 1), ("acme/customers/1", 2)]


def test_two_workers_record_a_bad_event_once_and_retry_through_outages(service):
    service.pay("acme/orders/1", 1)
    service.catch_up(REVENUE)
    workers = {name: service.manage("work", "revenue_v1", name=name) for name in "ab"}

    def race(amount: int, interfere) -> None:
        """Interferes while one worker applies a payment, and the other waits for the checkpoint."""
        with service.connect() as lock, lock.transaction():
            lock.execute("select from revenue_v1 for update")
            events = [Event("paid", {"amount": amount})]
            bad = Append(f"acme/orders/bad-{amount}", [Event("paid", {"amount": "ten"})])
            service.admin.append_atomically([bad, Append("acme/orders/1", events)])
            wait_for(lambda: len(service.rows(BLOCKED)) == 2)
            [active] = service.rows(f"{BLOCKED} and query ~ 'euros'")
            interfere(*active)

    race(10, lambda _pid, _name: None)
    service.wait_for_total(11)
    # Unlike a lost connection, a cancelled statement leaves a worker able to record a failure.
    race(100, lambda pid, _name: service.db.execute("select pg_cancel_backend(%s)", [pid]))
    service.wait_for_total(111)
    race(1_000, lambda pid, _name: service.db.execute("select pg_terminate_backend(%s)", [pid]))
    service.wait_for_total(1_111)
    service.server.stop()
    service.start_server()
    race(10_000, lambda _pid, name: workers[name].stop())
    service.wait_for_total(11_111)

    bad = [f"acme/orders/bad-{amount}" for amount in (10, 100, 1_000, 10_000)]
    assert service.failed() == [(name, 1) for name in bad]

    def alerts() -> list[str]:
        output = "".join(worker.text() for worker in workers.values())
        return sorted(re.findall(r"has not applied (\S+)", output))

    wait_for(lambda: alerts() == bad, lambda: str(alerts()))


def test_a_missing_table_is_waited_for(service):
    service.db.execute("alter table revenue_v1 rename to away")
    service.pay("acme/orders/1", 5)
    worker = service.manage("work", "revenue_v1")
    wait_for(lambda: "is waiting" in worker.text(), worker.text)
    service.db.execute("alter table away rename to revenue_v1")
    service.wait_for_total(5)
    assert service.failed() == []


def test_two_retries_apply_a_corrected_batch_once_and_later_ones_only_after_it(
    service, monkeypatch
):
    for name in ["acme/orders/fixed", "acme/orders/unfixed"]:
        service.pay(name, "ten")
        service.pay(name, 1)
    service.catch_up(REVENUE)
    correction = [Event("paid", {"amount": 10})]
    monkeypatch.setitem(failures.CORRECTIONS, ("acme/orders/fixed", 1, 1), correction)
    with ThreadPoolExecutor() as pool:
        with service.connect() as lock, lock.transaction():
            lock.execute("select from checkpoints for update")
            retries = [
                pool.submit(failures.retry, service.connect(), service.reader, REVENUE)
                for _ in range(2)
            ]
            wait_for(lambda: len(service.rows(BLOCKED)) == 2)
        for retry in retries:
            retry.result()
    assert service.rows("table revenue_v1") == [("acme", 11)]
    assert service.failed() == [("acme/orders/unfixed", 1), ("acme/orders/unfixed", 2)]


def test_a_payment_that_was_deleted_before_it_was_read_stays_a_failure(service):
    service.pay("acme/orders/1", 5)
    service.admin.delete("acme/orders/1", recreate=True)
    service.pay("acme/orders/1", 7)
    service.catch_up(REVENUE)
    failures.retry(service.db, service.reader, REVENUE)
    assert service.rows("table revenue_v1") == []
    assert service.manage("status", "revenue_v1").wait() == 1


def test_the_lag_is_the_age_of_the_oldest_unread_change_of_any_shard(service, monkeypatch):
    later = datetime(2100, 1, 1, tzinfo=UTC)
    monkeypatch.setattr(projector, "datetime", type("Clock", (), {"now": lambda _zone: later}))

    def lag() -> float:
        checkpoint = projector.load_checkpoint(service.db, REVENUE)
        return projector.lag_seconds(service.reader, REVENUE.scope, checkpoint)

    for orgs in [(3, 0), (2, 1)]:
        service.admin.append("0/carts/1", [Event("filled")])
        assert lag() == 0
        for org in orgs:
            service.pay(f"{org}/orders/1", 1)
        [oldest] = service.reader.read(f"{orgs[0]}/orders/1")
        assert lag() == (later - oldest.at).total_seconds()
        service.catch_up(REVENUE)
    assert lag() == 0


def reservations(service) -> set[str]:
    return {item.name for item in service.acme.list("acme/emails")}


def reservations_of(*emails: str) -> set[str]:
    return {customers.reservation_of("acme", email) for email in emails}


def test_a_refused_or_repeated_request_changes_no_reservation(service):
    log = service.acme
    for _attempt in range(2):
        customers.register(log, "acme", "1", "Ada", "ada@example.com")
    customers.register(log, "acme", "2", "Bob", "bob@example.com")
    with pytest.raises(customers.EmailTaken):
        customers.change_email(log, "acme", "2", " Ada@example.com")
    customers.change_email(log, "acme", "2", "BOB@example.com")
    with pytest.raises(NotPermitted):
        customers.register(log, "globex", "1", "Eve", "eve@example.com")
    with pytest.raises(NotFound):
        customers.erase(service.db, log, "acme", "3")
    assert reservations(service) == reservations_of("ada@example.com", "bob@example.com")
    assert service.rows("table erasures") == []


@pytest.mark.parametrize("operation", ["change", "erase"])
def test_a_delayed_request_cannot_release_an_address_that_another_customer_now_has(
    service, monkeypatch, operation
):
    log = service.acme
    customers.register(log, "acme", "1", "Ada", "old@example.com")
    stale = customers.load(log, "acme/customers/1")
    customers.change_email(log, "acme", "1", "new@example.com")
    customers.register(log, "acme", "2", "Bob", "old@example.com")
    monkeypatch.setattr(customers, "load", lambda _log, _customer: stale)
    with pytest.raises(VersionConflict):
        if operation == "change":
            customers.change_email(log, "acme", "1", "third@example.com")
        else:
            customers.erase(service.db, log, "acme", "1")
    assert reservations(service) == reservations_of("old@example.com", "new@example.com")


def test_an_erasure_passes_a_failure_and_leaves_nothing_on_disk(service):
    log = service.acme
    customers.register(log, "acme", "1", "Ada Lovelace", "lovelace@example.com")
    customers.change_email(log, "acme", "1", "lovelace@example.org")
    log.append("acme/customers/1", [Event("called Lovelace")])
    service.catch_up(CUSTOMERS)
    assert "Lovelace" in str(service.rows("table failures"))
    customers.erase(service.db, log, "acme", "1")
    service.db.execute("insert into erasures values ('acme', 'after-the-backup')")
    customers.repeat_erasures(service.db, service.operator)
    service.catch_up(CUSTOMERS)
    assert service.rows("table customers") == service.rows("table failures") == []
    assert reservations(service) == set()
    with pytest.raises(AggregateDeleted):
        log.append("acme/customers/1", [Event("registered")])
    with pytest.raises(AggregateDeleted):
        customers.register(log, "acme", "after-the-backup", "Bob", "bob@example.com")

    def is_on_disk() -> bool:
        files = Path(service.env["PWD"], "tidings-data").rglob("*")
        return any(b"lovelace" in file.read_bytes().lower() for file in files if file.is_file())

    assert is_on_disk()
    compact = [service.binary, "events", "compact"]
    assert service.spawn(compact, TIDINGS_TOKEN=service.operator_token).wait() == 0
    assert not is_on_disk()
