"""The systemd unit, as it is shipped and as `tidings init --site` adapts it to a machine."""

import os
import re
import shutil
import subprocess
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.parse import quote

import httpx
import pytest
from live import only
from ports import free_port
from postgres import PASSWORD, Postgres
from server_log import assert_quiet
from systemd import SERVICE_UID, Machine, Service
from waiting import PATIENCE_S, wait_for

UNIT = Path(__file__).parents[2] / "deploy/tidings.service"
INIT = "tidings init --site https://app.example --config /etc/tidings/tidings.toml"
CREATE = "tidings sql --create 'create table notes (id integer primary key)' --database"


@pytest.fixture(scope="module")
def binary() -> Iterator[Path]:
    # Another user cannot enter pytest's folders.
    with TemporaryDirectory(prefix="service-") as folder:
        yield Path(shutil.copy(os.environ["TIDINGS_BIN"], folder))


@pytest.fixture
def machine(binary: Path) -> Iterator[Machine]:
    with TemporaryDirectory(prefix="service-") as folder:
        machine = Machine(Path(folder))
        os.link(binary, machine.path("/usr/local/bin/tidings"))
        yield machine


def administer(machine: Machine, script: str, **variables: str) -> str:
    result = machine.run(script, **variables)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout + result.stderr


@contextmanager
def running(machine: Machine, unit: Path) -> Iterator[Service]:
    """Yields the service once it receives the database's changes, if it has a database."""
    listeners = ["ADMIN", "HTTP", "MARK"]
    addresses = {f"TIDINGS_SERVE_{name}": f"127.0.0.1:{free_port()}" for name in listeners}
    log = machine.folder / "log"
    machine.verify(Path(shutil.copy(unit, machine.folder)))
    service = Service(machine, unit, **addresses)

    def is_ready() -> bool:
        assert service.process.poll() is None, log.read_text()
        health = machine.run("tidings health", **addresses)
        metrics = f"http://{addresses['TIDINGS_SERVE_ADMIN']}/metrics"
        return health.returncode == 0 and "database_connected 0" not in httpx.get(metrics).text

    with log.open("w") as output:
        service.start(stderr=output)
    try:
        wait_for(is_ready, log.read_text)
        yield service
        service.stop()
    finally:
        service.kill()


def assert_service_records(machine: Machine) -> None:
    """Starts what `init` has written. Recording a statement makes the service capture its table."""
    administer(machine, f"chown {SERVICE_UID} /etc/tidings/*.toml")
    [token] = re.findall("TOKEN=(.*)", machine.path("/etc/tidings/app.env").read_text())
    with running(machine, machine.path("/etc/tidings/tidings.service")) as service:
        url = f"http://{service.environment['TIDINGS_SERVE_HTTP']}/v1/recordings"
        response = httpx.post(url, headers={"Authorization": f"Bearer {token}"}, timeout=PATIENCE_S)
        assert response.status_code == 201, response.text
    assert_quiet((machine.folder / "log").read_text())


def saved_database(machine: Machine) -> dict[str, object]:
    return tomllib.loads(machine.path("/etc/tidings/tidings.toml").read_text())["database"]


def test_the_shipped_unit_serves_and_reports_a_failed_reload(machine: Machine) -> None:
    config = machine.path("/etc/tidings/tidings.toml")
    administer(machine, "mkdir /etc/tidings; touch /etc/tidings/tidings.toml")
    [add_token] = re.findall("#   sudo (.*)", UNIT.read_text())
    with running(machine, UNIT) as service:
        url = f"http://{service.environment['TIDINGS_SERVE_HTTP']}/v1/documents/plan.md"
        token = machine.run(add_token).stdout.splitlines()[0]
        headers = {"Authorization": f"Bearer {token}"}
        wait_for(lambda: httpx.put(url, content="# Plan", headers=headers).is_success)

        config.write_text('[channels.lobby]\npolicy = "true"\n')
        assert service.reload() == (0, "added\tchannels.lobby\n")
        config.write_text("[channels.lobby]\npolicy = off\n")
        status, output = service.reload()
        assert status != 0 and "tidings.toml:2" in output

    service.start()
    assert [str(service.process.wait(PATIENCE_S))] == service.directives["RestartPreventExitStatus"]


@pytest.mark.parametrize(
    ("command", "status"),
    [
        ("touch /var/lib/tidings/file /tmp/file", 0),
        ("touch /srv/open/file", 1),
        ("cat /home/file", 1),
        ("chroot / true", 128 + 31),
        ("perl -e 'socket(S, 16, 3, 0) or exit 1'", 1),
    ],
)
def test_the_imitation_enforces_the_units_restrictions(
    machine: Machine, command: str, status: int
) -> None:
    administer(machine, "mkdir -m 777 /srv/open; touch /home/file")
    unit = machine.folder / "tidings.service"
    unit.write_text(re.sub("ExecStart=.*", f"ExecStart={command}", UNIT.read_text()))
    service = Service(machine, unit)
    service.start(stderr=subprocess.DEVNULL)
    assert service.process.wait(PATIENCE_S) == status


@pytest.mark.parametrize(
    ("base", "link"),
    [("/srv/app", "storage"), ("/home/my app", "storage/app.db")],
    ids=["linked directory", "linked file in a closed home"],
)
def test_sqlite_outlasts_a_deployment(machine: Machine, base: str, link: str) -> None:
    layout = f"""mkdir -p '{base}/shared/storage'; cd '{base}'
        {CREATE} shared/storage/app.db; chown -R {SERVICE_UID} shared
        mkdir -p $(dirname releases/1/{link}); ln -s '{base}/shared/{link}' releases/1/{link}
        ln -s releases/1 current; chmod 700 /home"""
    administer(machine, layout)
    output = administer(machine, f"cd '{base}/current'; {INIT} --database sqlite:storage/app.db")
    assert "warning" not in output
    assert saved_database(machine) == {"url": f"sqlite:{base}/shared/storage/app.db"}
    administer(machine, f"rm -r '{base}/releases/1'")
    assert_service_records(machine)


def test_postgres_keeps_the_variables_and_files_that_init_had(machine: Machine) -> None:
    postgres = Postgres(is_secure=True)
    postgres.start()
    try:
        postgres.ask("create table notes (id int primary key)")
        layout = f"""mkdir -p /home/app/releases/1; cd /home/app; chmod 700 .
            cp {postgres.certificate} releases/1/ca.pem; ln -s releases/1 current"""
        administer(machine, layout)
        output = administer(
            machine,
            f"cd /home/app/current; {INIT} --database 'postgres://db.example?sslrootcert=ca.pem'",
            PGDATABASE="postgres",
            PGHOSTADDR="127.0.0.1",
            PGPASSWORD=PASSWORD,
            PGPORT=str(postgres.port),
            PGSSLMODE="verify-full",
            PGUSER="app",
            TIDINGS_DATABASE_CAPTURE="poll",
        )
        assert "warning" not in output and quote(PASSWORD) not in output
        saved = saved_database(machine)
        assert "sslmode=verify-full" in str(saved["url"]) and saved["capture"] == "poll"
        administer(machine, "cd /home/app; mv releases/1 releases/2; ln -sfn releases/2 current")
        assert_service_records(machine)
    finally:
        postgres.stop()


@only("mariadb")
def test_mysql_keeps_its_password(app, machine: Machine) -> None:
    name = app.database_name
    app.sql(f"create user {name} identified by 'p@ss'; grant all on *.* to {name}")
    url = re.sub("//.*@", f"//{name}@", app.database)
    administer(machine, f"{INIT} --database '{url}'", MYSQL_PWD="p@ss")
    assert_service_records(machine)


def test_init_names_what_the_service_will_lack(machine: Machine) -> None:
    layout = f"""mkdir -p /srv/app/releases/1; cd /srv/app; chmod 750 .
        ln -s releases/1 current; cd current; {CREATE} app.db"""
    output = administer(machine, f"{layout}; {INIT} --database app.db", TIDINGS_SERVE_TLS="false")
    for warning in ["can open /srv/app;", "/srv/app/current/app.db belongs to one", "`serve.tls`"]:
        assert warning in output
