"""No cursor resumes silently across time that a data directory has lost."""

import json
import os
import signal
import subprocess

import httpx
import pytest
from conftest import Server
from waiting import PATIENCE_S

SCOPES = ["channel:lobby", "doc:/", "events:o/t/1", "hold:prices"]


def write_everywhere(server, count):
    """Returns the last cursor of each scope."""
    with httpx.Client(base_url=f"{server.url}/v1", timeout=PATIENCE_S) as http:
        for _ in range(count):
            responses = [
                http.post("/channels/lobby", json={"event": "message"}),
                http.put("/documents/a.md", content=os.urandom(8).hex()),
                http.post("/events/o/t/1", json={"type": "t"}),
            ]
            held = http.post("/holds/prices", json={"data": "1"}).raise_for_status()
    cursors = [response.raise_for_status().json()["cursor"] for response in responses]
    return [*cursors, held.json()["id"].replace("-", ":")]


def hold_epoch(server):
    response = httpx.get(f"{server.url}/v1/holds/prices", timeout=PATIENCE_S)
    return response.json()["id"].split("-")[0]


def first_record(server, scope, since):
    params = {"scope": scope, "since": since}
    headers = {"Accept": "application/x-ndjson"}
    url = f"{server.url}/v1/watch"
    with httpx.stream("GET", url, params=params, headers=headers, timeout=PATIENCE_S) as response:
        return json.loads(next(response.raise_for_status().iter_lines()))["op"]


def roll_back(data, snapshot):
    """Restores `snapshot` as a volume would: journals keep their inodes, and no trace remains."""
    for path in sorted(data.rglob("*"), reverse=True):
        if path.is_symlink() or not (snapshot / path.relative_to(data)).exists():
            path.rmdir() if path.is_dir() else path.unlink()
    subprocess.run(["cp", "-a", f"{snapshot}/.", data], check=True, timeout=PATIENCE_S)
    (data / ".tidings/generation").unlink(missing_ok=True)


@pytest.mark.parametrize("is_running", [False, True], ids=["stopped", "running"])
def test_only_lost_cursors_get_a_gap_after_the_rollback_of_a_volume(tmp_path, is_running):
    def first_records(cursors):
        return [first_record(server, *pair) for pair in zip(SCOPES, cursors, strict=True)]

    def take_snapshot():
        subprocess.run(["cp", "-a", "data", "copy"], cwd=tmp_path, check=True, timeout=PATIENCE_S)

    server = Server(tmp_path)
    server.start()
    try:
        kept = write_everywhere(server, 2)
        if is_running:
            server.process.send_signal(signal.SIGSTOP)
            os.waitpid(server.process.pid, os.WUNTRACED)
            take_snapshot()
            server.process.send_signal(signal.SIGCONT)
        else:
            server.kill(signal.SIGTERM)
            take_snapshot()
            server.start()
        lost = write_everywhere(server, 2)
        server.kill(signal.SIGTERM)
        roll_back(tmp_path / "data", tmp_path / "copy")
        for _ in range(2):
            server.start()
            write_everywhere(server, 8)
            assert "gap" not in first_records(kept)
            assert first_records(lost) == ["gap"] * len(SCOPES)
            server.kill(signal.SIGTERM)
    finally:
        server.kill()


@pytest.mark.parametrize("is_detected", [True, False], ids=["detected", "by doctor"])
def test_every_source_reports_a_gap_after_a_rollback(tmp_path, is_detected):
    def run(*command):
        subprocess.run(command, cwd=tmp_path, check=True, capture_output=True, timeout=PATIENCE_S)

    server = Server(tmp_path)
    server.start()
    try:
        kept = write_everywhere(server, 2)
        server.kill(signal.SIGTERM)
        run("cp", "-a", "data", "copy")
        server.start()
        assert "gap" not in [first_record(server, *pair) for pair in zip(SCOPES, kept, strict=True)]
        lost = write_everywhere(server, 2)
        lost_epoch = hold_epoch(server)
        server.kill(signal.SIGTERM)
        server.expected_warnings += ["new epoch", "copied or restored", "quarantined version files"]
        run("cp", "-a", "copy/.", "data")
        if not is_detected:
            # After the rollback of a whole volume, this file would be consistent.
            (tmp_path / "data/.tidings/generation").unlink()
            run(os.environ["TIDINGS_BIN"], "doctor", "--new-epoch", "--data", "data")
        server.start()
        write_everywhere(server, 8)
        assert hold_epoch(server) != lost_epoch
        for scope, cursor in zip(SCOPES, lost, strict=True):
            assert first_record(server, scope, cursor) == "gap", scope
    finally:
        server.kill()
