"""How `holds.notify_url` connects: libpq's parameters, certificates and unresponsive servers."""

import os
import signal
import socket
import subprocess
from pathlib import Path

import postgres
import pytest
from processes import client
from waiting import wait_for, wait_or_kill

LISTENERS = "pg_stat_activity WHERE application_name = 'tidings' AND query LIKE 'LISTEN%'"
# Without extensions, OpenSSL before 3.2 signs an X.509 version 1 certificate.
SIGN_V1 = """
openssl req -new -x509 -nodes -subj /CN=root -out root.crt -keyout root.key &&
openssl req -new -key server.key -subj /CN=localhost -out server.csr &&
sign="openssl x509 -req -in server.csr -CA root.crt -CAkey root.key -out server.crt"
$sign -x509v1 || $sign
"""


@pytest.fixture(scope="module")
def secure():
    database = postgres.Postgres(is_secure=True)
    database.start()
    wait_or_kill(database.run(["sh", "-c", SIGN_V1]))
    database.ask("CREATE ROLE slash LOGIN PASSWORD 'a/b'")
    configure(database, "ssl", "on")
    yield database
    database.stop()


def configure(database, name, value):
    """Changes a setting, which also reloads the certificate and `pg_hba.conf`."""
    loaded = database.ask("SELECT pg_conf_load_time()")
    database.ask(f"ALTER SYSTEM SET {name} = '{value}'")
    database.ask("SELECT pg_reload_conf()")
    wait_for(lambda: database.ask("SELECT pg_conf_load_time()") != loaded)


def is_listening(proxy):
    is_ready = client.get(f"{proxy.admin}/readyz/notify").status_code == 200
    return is_ready and "holds_notify_listening 1" in client.get(f"{proxy.admin}/metrics").text


def logs(proxy, text):
    return wait_for(lambda: text in (proxy.folder / "log").read_text())


def assert_delivers(proxy, database, statement="NOTIFY tidings, '{}'"):
    wait_for(lambda: is_listening(proxy))
    with proxy.follow("/follow/news") as stream:
        database.ask(statement.format('{"channel": "news", "data": "one"}'))
        assert next(stream)["data"] == "one"


@pytest.mark.parametrize(
    "parameters",
    [
        "sslmode=verify-full&sslrootcert={certificate}&channel_binding=require",
        "sslmode=verify-ca&sslrootcert={certificate}&gssencmode=disable&keepalives_count=3",
        "sslmode=allow&target_session_attrs=primary&keepalives_retries=3",
    ],
)
def test_libpq_parameters_and_environment_apply(plain, secure, monkeypatch, parameters):
    monkeypatch.setenv("PGPASSWORD", postgres.PASSWORD)
    query = parameters.format(certificate=secure.certificate)
    proxy = plain(HOLDS_NOTIFY_URL=f"postgres://app@127.0.0.1:{secure.port}/postgres?{query}")
    assert_delivers(proxy, secure)


@pytest.mark.parametrize("version", ["TLSv1.2", "TLSv1.3"])
def test_a_version_1_certificate_is_accepted(plain, secure, version):
    text = subprocess.check_output(["openssl", "x509", "-text", "-in", secure.certificate])
    assert b"Version: 1 " in text
    configure(secure, "ssl_max_protocol_version", version)
    proxy = plain(HOLDS_NOTIFY_URL=secure.url)
    assert_delivers(proxy, secure)
    assert version in secure.ask(f"SELECT version FROM pg_stat_ssl NATURAL JOIN {LISTENERS}")


def test_verifying_the_issuer_of_a_version_1_certificate_fails_with_advice(plain, secure):
    proxy = plain(HOLDS_NOTIFY_URL=secure.url, HOLDS_NOTIFY_ROOT=f"{secure.folder}/root.crt")
    proxy.expected_warnings.append("X.509 version 1")
    logs(proxy, "X.509 version 1")
    assert not is_listening(proxy)


@pytest.mark.parametrize("mode", ["disable", "prefer"])
def test_an_unescaped_password_is_sent_in_clear_text_only_if_tls_is_disabled(plain, secure, mode):
    rules = Path(secure.folder, "data/pg_hba.conf")
    only_plain = "hostssl all slash all reject\nhost all slash all password\n"
    rules.write_text(only_plain + rules.read_text())
    configure(secure, "ssl", "on")
    url = f"postgres://slash:a/b@127.0.0.1:{secure.port}/postgres?sslmode={mode}"
    proxy = plain(HOLDS_NOTIFY_URL=url)
    if mode == "disable":
        assert_delivers(proxy, secure)
    else:
        proxy.expected_warnings.append("clear-text password")
        logs(proxy, "allow this with `sslmode=disable`")
        assert not is_listening(proxy)


def test_a_channel_with_capitals_receives_both_spellings(plain, secure):
    proxy = plain(HOLDS_NOTIFY_URL=secure.url, HOLDS_NOTIFY_CHANNEL="MyApp")
    for statement in ["NOTIFY MyApp, '{}'", "SELECT pg_notify('MyApp', '{}')"]:
        assert_delivers(proxy, secure, statement)


def test_a_silent_peer_times_out_and_is_tried_again(plain):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        port = silent.getsockname()[1]
        proxy = plain(HOLDS_NOTIFY_URL=f"postgres://app@127.0.0.1:{port}?connect_timeout=1")
        proxy.expected_warnings.append("Postgres LISTEN failed")
        with silent.accept()[0], silent.accept()[0]:
            logs(proxy, "timed out")
            assert not is_listening(proxy)


def test_a_frozen_session_causes_a_gap_and_an_idle_one_does_not(database, plain):
    database.ask("ALTER ROLE app SET idle_session_timeout = '500ms'")
    proxy = plain(HOLDS_NOTIFY_URL=f"{database.url}?keepalives_idle=1&connect_timeout=3")
    proxy.expected_warnings.append("Postgres LISTEN failed")
    wait_for(lambda: is_listening(proxy))
    session = int(database.ask(f"SELECT pid FROM {LISTENERS}"))
    pinged = f"SELECT pid FROM {LISTENERS} AND query_start > backend_start + '1s'"
    wait_for(lambda: database.ask(pinged) == str(session))
    with proxy.follow("/follow/news") as stream:
        os.kill(session, signal.SIGSTOP)
        try:
            assert next(stream)["event"] == "m0-gap"
        finally:
            os.kill(session, signal.SIGCONT)
    logs(proxy, "did not respond within 3 s")
    assert_delivers(proxy, database)
