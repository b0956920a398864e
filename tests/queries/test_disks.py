"""A full disk has one name in every source, and `doctor` finds damage in every store."""

import contextlib
import itertools
import shutil
import subprocess
from pathlib import Path

import pytest
from live import STREAM_STOPPED, only
from test_hosted import component
from waiting import wait_for

SCHEMA = "create table notes (id integer primary key, text)"
CONFIG = """
[serve]
dev = true
data = "disk/data"
[channels.room]
policy = "true"
events = ["message"]
history = 100
[mutations.add]
sql = "insert into notes values (null, :text)"
policy = "true"
"""
TEXT = "x" * 20_000
NUMBERS = itertools.count()
DISK_BYTES = 64 << 20


def write_everywhere(app):
    """Makes one write to each store, and returns the responses."""
    number = next(NUMBERS)
    key = {"Idempotency-Key": f"{number}"}
    return [
        app.http.put(f"/v1/documents/{number}.md", content=TEXT),
        app.http.put(f"/v1/documents/keyed-{number}.md", content=TEXT, headers=key),
        app.http.post("/v1/events/a/b/c", json=[{"type": "t", "data": TEXT}]),
        app.http.post("/v1/channels/room", json={"event": "message", "data": TEXT}),
        app.http.post("/v1/holds/news", json={"data": TEXT}),
        app.http.post("/v1/mutations/add", json={"text": TEXT}, headers=key),
    ]


def all_succeed(responses):
    return all(response.is_success for response in responses)


@pytest.fixture
def small_disk(app):
    """Runs Tidings with a tmpfs at `disk`, which needs a user namespace but no privileges."""
    (app.folder / "disk").mkdir()
    script = f"""mount -t tmpfs -o size={DISK_BYTES} tmpfs disk && cp app.db disk && exec "$@" """
    app.wrapper = ["unshare", "--map-root-user", "--mount", "sh", "-c", script, "sh"]
    app.sql(SCHEMA)
    if not shutil.which("unshare") or subprocess.call([*app.wrapper, "true"], cwd=app.folder):
        pytest.skip("the test of a full disk: allow unprivileged user namespaces on Linux")
    app.database = "sqlite:disk/app.db"
    app.start(CONFIG)
    return Path(f"/proc/{app.process.pid}/cwd/disk")


@only("sqlite")
def test_a_full_disk_is_storage_full_everywhere_and_is_announced(app, small_disk):
    def fill(free_bytes):
        with (small_disk / "ballast").open("ab", buffering=0) as ballast:
            size = shutil.disk_usage(small_disk).free - free_bytes
            with contextlib.suppress(OSError):
                ballast.write(bytes(size))

    def is_refused_everywhere():
        fill(0)
        responses = write_everywhere(app)
        refusals = [response for response in responses if not response.is_success]
        for refusal in refusals:
            assert refusal.status_code == 507, (refusal.url, refusal.text)
            assert refusal.json()["error"]["code"] == "storage-full"
        return refusals == responses

    assert all_succeed(write_everywhere(app))
    app.expected_warnings += [
        "No space left on device",
        "journal write failed",
        "the disk is full",
        "the database has no space left",
        STREAM_STOPPED,
    ]
    fill(DISK_BYTES // 12)
    wait_for(lambda: "the disk is nearly full" in app.log())
    assert 0 < app.metric('disk_free_bytes{disk="data"}') < DISK_BYTES // 10
    assert app.metric('disk_size_bytes{disk="database"}') == DISK_BYTES
    assert component(app, "storage").status_code == 200

    # Files have room at their ends, which takes a few writes to use up.
    wait_for(is_refused_everywhere)
    while "cannot store the idempotency key" not in app.log():
        assert is_refused_everywhere()
    wait_for(lambda: "the disk of disk/data is full" in component(app, "storage").text)
    assert "is full" in component(app, "documents").json()["storage"]
    assert app.metric('ready{component="storage"}') == 0
    assert app.http.get("/readyz").status_code == 200
    assert app.http.get("/v1/documents").status_code == 200

    (small_disk / "ballast").unlink()
    assert all_succeed(write_everywhere(app))
    wait_for(lambda: component(app, "storage").status_code == 200)


@only("sqlite")
def test_doctor_finds_the_damage_that_a_start_would(app):
    def findings(subject):
        code, output = app.doctor()
        lines = [line for line in output.splitlines() if line.startswith("BAD")]
        assert code == bool(lines), output
        return "".join(line for line in lines if line.split()[1] == subject)

    def snapshot():
        files = [path for path in private.rglob("*") if path.is_file()]
        return {path: path.read_bytes() for path in files}

    @contextlib.contextmanager
    def changed(path, change):
        original = path.read_bytes()
        path.write_bytes(change(original))
        yield
        path.write_bytes(original)

    def flip(data):
        return data[:200] + bytes([data[200] ^ 1]) + data[201:]

    private = app.folder / "disk/data/.tidings"
    app.sql(SCHEMA)
    app.start(CONFIG)
    for _ in range(3):
        assert all_succeed(write_everywhere(app))
    assert "every component is ready" in app.doctor()[1]
    app.expected_warnings.append("reload failed")
    with changed(app.folder / "tidings.toml", lambda _: b"["):
        assert app.http.put(f"{app.admin}/reload").status_code == 422
    assert "configuration is not ready" in findings("server")
    app.stop(is_crash=False)

    before = snapshot()
    code, output = app.doctor()
    assert (code, snapshot()) == (0, before), output
    assert "the log is intact, with 4 changes" in output
    for store in ["channels", "holds", "idempotency"]:
        with changed(max((private / store).glob("*.seg")), flip):
            assert "is damaged" in findings(store)
    with changed(max((private / "idempotency").glob("*.seg")), flip):
        code, output = app.run("serve", "--admin=127.0.0.1:0")
        assert code and "move .tidings/idempotency out of the data directory" in output

    segment = max((private / "events/0").glob("*.seg"))
    config = app.folder / "tidings.toml"
    for path, change, problem in [
        (segment, flip, "is damaged at byte"),
        (segment, lambda data: data[:30_000], "is damaged at byte"),
        (private / "events/0/epochs.json", lambda _: b"{", "epochs.json"),
        (config, lambda text: text + b"[events]\nshards = 2", "cannot change"),
    ]:
        with changed(path, change):
            assert problem in findings("events")
            code, output = app.run("serve", "--admin=127.0.0.1:0")
            assert code and problem in output
    segment.unlink()
    assert "is missing" in findings("events")
