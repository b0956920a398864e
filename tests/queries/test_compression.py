"""Large frames and responses are compressed for the clients that accept that."""

import random
import socket

import pytest
from live import Client, only
from websockets.exceptions import ConnectionClosedError
from websockets.sync.client import connect

pytestmark = only("sqlite")

CONFIG = """
[queries.board]
sql = "select id, title, status, assignee, comments from issues order by id"
policy = "true"
"""
WORDS = ["fix", "add", "crash", "login", "slow", "page", "export", "search", "filter", "button"]
WORDS += ["error", "mobile", "when", "after"]


def start(app):
    rng = random.Random(1)
    app.sql("""create table issues (id integer primary key, title text, status text, assignee text,
        comments int)""")
    issues = [
        (
            " ".join(rng.choices(WORDS, k=5)),
            rng.choice(["open", "started", "done"]),
            f"user {rng.randrange(50)}",
            rng.randrange(20),
        )
        for _ in range(1000)
    ]
    app.sql("begin")
    app.db.executemany("insert into issues values (null, ?, ?, ?, ?)", issues)
    app.db.commit()
    app.start(CONFIG)
    return app.select("select * from issues order by id")


class CountingSocket(socket.socket):
    received = 0

    def recv(self, *arguments):
        data = super().recv(*arguments)
        self.received += len(data)
        return data


class Page(Client):
    def __init__(self, app, compression):
        self.compression = compression
        super().__init__(app, "board")

    def open_socket(self, url):
        host, port = self.app.url.removeprefix("http://").split(":")
        self.tcp = CountingSocket()
        self.tcp.connect((host, int(port)))
        return connect(url, sock=self.tcp, compression=self.compression, max_size=None, legacy=True)


def test_sockets_with_and_without_compression_share_a_result(app):
    expected = start(app)
    compressed = Page(app, "deflate")
    plain = Page(app, None)
    assert compressed.settle() == plain.settle() == [expected]
    assert compressed.tcp.received < plain.tcp.received / 5
    app.sql("update issues set title = 'é ]' || title")
    expected = app.select("select * from issues order by id")
    assert compressed.settle() == plain.settle() == [expected]
    assert compressed.tcp.received < plain.tcp.received / 5


def test_a_result_too_large_to_compress_arrives_on_a_socket_with_compression(app):
    start(app)
    app.sql("update issues set title = hex(zeroblob(500000)) where id <= 15")
    assert Page(app, "deflate").settle() == [app.select("select * from issues order by id")]


def test_the_size_limit_applies_to_a_decompressed_message(app):
    start(app)
    page = Page(app, "deflate")
    page.settle()
    page.send(t="ping", padding=" " * (4 << 20))
    with pytest.raises(ConnectionClosedError) as closed:
        page.next("error")
    assert closed.value.rcvd.code == 1009


def test_a_response_is_compressed_only_if_gzip_is_accepted(app):
    expected = start(app)
    for accepted, encoding in [
        ("br, GZIP;q=0.5", "gzip"),
        ("gzip; q=0.0", None),
        ("identity", None),
    ]:
        response = app.http.get("/v1/queries/board", headers={"Accept-Encoding": accepted})
        assert response.headers.get("Content-Encoding") == encoding
        assert [entry["row"] for entry in response.json()["rows"]] == expected
