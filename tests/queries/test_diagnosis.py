"""Faults that leave every component ready are named by the log, `doctor` and the metrics."""

import errno
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
from live import OUTDATED_QUERY, STREAM_STOPPED, Client, only, token
from test_stats import CONFIG, SCHEMA, TEAMS, start, warnings
from waiting import PATIENCE_S, wait_for

ADD = """
[mutations.add]
sql = "insert into words (word) values ('tea')"
policy = "true"
"""
# Fails writes to the WAL with the errno in the file `errno`, while that exists.
FAILING_DISK = r"""
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
ssize_t pwrite64(int fd, const void *bytes, size_t len, off64_t offset) {
    char link[64], path[4096] = {0};
    int code = 0;
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    FILE *file = readlink(link, path, 4095) > 0 && strstr(path, "app.db-wal")
        ? fopen("errno", "r") : NULL;
    if (!file) return syscall(SYS_pwrite64, fd, bytes, len, offset);
    if (fscanf(file, "%d", &code) != 1) code = EIO;
    fclose(file);
    errno = code;
    return -1;
}
ssize_t pwrite(int fd, const void *bytes, size_t len, off_t offset) {
    return pwrite64(fd, bytes, len, offset);
}
"""


def is_warning(app, subject):
    return app.metric(f'warning{{subject="{subject}"}}') == 1


@only("sqlite")
def test_the_cause_is_named_while_every_jwt_is_rejected(app):
    app.sql(SCHEMA)
    app.env |= {"TIDINGS_AUTH_ISSUER": "login", "TIDINGS_AUTH_AUDIENCE": "shop"}
    app.start(CONFIG)
    valid = {"sub": "secret-user", "iss": "login", "aud": "shop"}
    app.expected_warnings.append("JWTs were all rejected")
    for bearer, cause in [
        (token(**valid | {"iss": "auth"}), 'the token has "auth", but `auth.issuer` is "login"'),
        (token(**valid | {"aud": "blog"}), 'the token has "blog", but `auth.audience` is "shop"'),
        (token(**valid | {"exp": 1}), "check this server's clock"),
        (token(**valid)[:-5] + "AAAAA", "`auth.jwt_secret`"),
    ]:
        for _ in range(5):
            assert not is_warning(app, "jwt")
            response = app.http.get("/v1/whoami", headers={"Authorization": f"Bearer {bearer}"})
            assert response.status_code == 401
        assert is_warning(app, "jwt")
        code, output = app.doctor()
        assert code == 0 and "the last 5 JWTs were all rejected" in output and cause in output
        app.rows("titles?team=1", **valid)
    [line] = warnings(app, "JWTs")
    assert "auth.issuer" in line and "secret-user" not in app.log()


@only("postgres")
@pytest.mark.parametrize("is_queued", [False, True])
def test_the_session_that_blocks_reads_is_named(app, is_queued):
    start(app)
    with app.connect() as holder, app.connect() as migration, ThreadPoolExecutor() as pool:
        holder.execute("set application_name = 'report'; begin")
        try:
            holder.execute("select from tasks" if is_queued else "lock table tasks")
            if is_queued:
                pool.submit(migration.execute, "begin; lock table tasks; commit")
                wait_for(lambda: app.select("select pid from pg_locks where not granted"))
            read = pool.submit(app.get, "titles?team=1")
            [line] = wait_for(lambda: warnings(app, "the table `tasks`"))
            assert f"process {holder.info.backend_pid} " in line and '"report"' in line
            assert ("is waiting for" in line) == is_queued
            assert is_warning(app, "lock")
        finally:
            holder.execute("rollback")
        read.result(PATIENCE_S)
    wait_for(lambda: not is_warning(app, "lock"))


@only("sqlite")
def test_doctor_names_missing_indexes_and_costly_and_failing_queries(app):
    start(app)
    client = Client(app, *(f"flagged?team={team}" for team in TEAMS))
    client.settle()
    app.sql("insert into words values (1, 'task 1')")
    client.settle()
    code, output = app.doctor()
    assert code == 0 and "flagged is costly" in output and "`words` is not narrowed" in output
    assert 'fix: run: CREATE INDEX "notes_task_idx"' in output

    app.expected_warnings += OUTDATED_QUERY
    app.sql("alter table words rename column word to text")
    wait_for(lambda: app.metric('query_failures_total{query="flagged"}') == len(TEAMS))
    assert "flagged is failing" in app.doctor()[1]
    assert len(warnings(app, "could not run the query")) == 1


@only("sqlite")
def test_a_disk_quota_is_storage_full_and_a_broken_disk_is_not(app):
    if sys.platform != "linux" or not shutil.which("cc"):
        pytest.skip("the test of a disk quota: put a C compiler on PATH, on Linux")
    library = app.folder / "disk.so"
    build = ["cc", "-shared", "-fPIC", "-xc", "-", "-o", library]
    subprocess.run(build, input=FAILING_DISK, text=True, check=True, timeout=PATIENCE_S)
    app.env["LD_PRELOAD"] = str(library)
    start(app, CONFIG + ADD)
    app.expected_warnings += ["the database has no space left", STREAM_STOPPED]
    for number, code in [
        (errno.EDQUOT, "storage-full"),
        (errno.EIO, "database-unavailable"),
        (errno.ENOSPC, "storage-full"),
    ]:
        (app.folder / "errno").write_text(str(number))
        assert app.mutate("add", {}).json()["error"]["code"] == code
        assert app.rows("titles?team=1")
    (app.folder / "errno").unlink()
    assert app.mutate("add", {}).is_success
