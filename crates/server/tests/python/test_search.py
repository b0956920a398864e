"""Full-text search: what matches, what stays hidden, and how the index recovers."""

import contextlib
import json
import random
import re
import shutil
import sqlite3
import unicodedata
from pathlib import Path

import pytest
from node import Node as BaseNode
from waiting import wait_for

TESTDATA = Path(__file__).resolve().parents[2] / "testdata"


class Node(BaseNode):
    """A node with its search index."""

    @property
    def index(self):
        return self.folder / "data/.tidings/search/index.db"

    def search(self, query, token=None, **params):
        """The result from an index that is current, without its cursor."""

        def current():
            response = self.request("GET", "/v1/search", token, params={"q": query, **params})
            page = response.raise_for_status().json()
            return not page["indexing"] and {**page, "cursor": None}

        return wait_for(current)

    def paths(self, query, token=None, **params):
        return [match["path"] for match in self.search(query, token, **params)["matches"]]

    def updates(self):
        text = self.client.get(f"{self.admin}/metrics").text
        return int(re.search(r"^tidings_search_updates\w* (\d+)$", text, re.MULTILINE)[1])


NOTES = {
    "/File recovery.md": "Snapshots protect against accidental deletions of notes.",
    "/tea.md": "---\naliases: [Chai]\ntags: [drink]\nowner: nobody\n---\n# Tea\n\nBrew green tea.",
    "/pot.md": "# Pot\n\n## Brewing\n\nThe tea is green.\n\nTea [cosy](https://knit.example/a.md).",
    "/cafe.md": unicodedata.normalize("NFD", "Crème brûlée in der Straße, がっこう, 한국어를."),
    "/tokyo.md": "東京都でラーメンを食べた。",
    "/kyoto.md": "京都是一座古老的城市，有很多寺庙🍵。",
    "/code.md": "```sh\nrsync --archive\n```\n\n<div title=attr>Boxed<!-- remark --></div>",
}


@pytest.fixture(scope="module")
def notes(tmp_path_factory):
    with Node(tmp_path_factory.mktemp("search")).running("serve", "--dev") as node:
        for path, body in NOTES.items():
            node.write(path, body)
        yield node


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("How do I recover a deleted note?", ["File recovery"]),
        ("snapshot protected", ["File recovery"]),
        ("tea", ["tea", "pot"]),
        ("brewed", ["pot", "tea"]),
        ("chai", ["tea"]),
        ("#drink", ["tea"]),
        ("ch", ["tea"]),
        ("cover", ["File recovery"]),
        ("sna", []),
        ("sna*", ["File recovery"]),
        ('"green tea"', ["tea"]),
        ('cosy "is green', ["pot"]),
        ('"tea green"', []),
        ("CREME strasse", ["cafe"]),
        ("がっこう", ["cafe"]),
        ("か", []),
        ("한국어", ["cafe"]),
        ("東京都", ["tokyo", "kyoto"]),
        ('"東京都"', ["tokyo"]),
        ("ﾗｰﾒﾝ", ["tokyo"]),
        ("哪里有寺庙？", ["kyoto"]),
        ("庙", ["kyoto"]),
        ("🍵", ["kyoto"]),
        ("rsync", ["code"]),
        ("boxed", ["code"]),
        ("md knit nobody attr remark", []),
    ],
)
def test_a_query_finds_its_notes_in_order(notes, query, expected):
    assert notes.paths(query) == [f"/{name}.md" for name in expected]


def test_filters_and_limits_are_those_of_lookup(notes):
    assert notes.paths("green", tag="drink") == ["/tea.md"]
    assert notes.paths("green", filter="modified-before=2000-01-01") == []
    assert notes.paths("*", tag="drink") == ["/tea.md"]
    assert [notes.search("tea", limit=limit)["complete"] for limit in (1, 2)] == [False, True]
    assert notes.request("GET", "/v1/search?q=tea&in=/missing").status_code == 404


def test_any_text_is_a_query_unless_it_is_too_long(notes):
    pieces = [
        *"\"'*^:(){}+-,.\\\0 \n¶½⑴ﷺ\u0301\u200d“京ﾞ",
        "NEAR",
        "AND",
        "OR",
        "NOT",
        "words",
        "tea",
    ]
    generator = random.Random(1)
    updates = notes.search("tea") and notes.updates()
    for _ in range(150):
        notes.search("".join(generator.choices(pieces, k=generator.randrange(12))))
    assert notes.updates() == updates, "an error would have rebuilt the index"
    for query in (" ".join(f"w{number}" for number in range(65)), "x" * 8193):
        error = notes.request("GET", "/v1/search", params={"q": query}).json()["error"]
        assert error["code"] == "bad-parameter" and "at most 64 words" in error["detail"]


def test_the_command_and_the_library_show_the_matching_passage(notes):
    filler = "Unrelated words fill this paragraph. " * 20
    notes.write("/long.md", f"A kettle. {filler}The **kettle** `<b>` whistles loudly. {filler}")
    [match] = notes.search("kettle whistle")["matches"]
    assert re.fullmatch("….{10,50}The kettle <b> whistles loudly.{10,200}…", match["excerpt"])
    line = notes.run("search", "kettle", "whistle", "--url", notes.url)
    assert line == f"/long.md\tlong.md\t{match['excerpt']}"
    record = json.loads(notes.run("search", "chai", "--tag", "drink", "--json", "--url", notes.url))
    assert (record["path"], record["tags"]) == ("/tea.md", ["drink"])
    page = notes.request("GET", "/library/?part=sidebar&q=kettle+whistle").text
    assert "<mark>kettle</mark> &#60;b&#62; <mark>whistles</mark>" in page


@pytest.mark.parametrize(
    "body",
    [
        "Shown %%hidden%% text",
        "Shown %%a\nhidden\n\n- hidden%% text",
        "%%\n# hidden\n%%\nShown",
        "# Shown %%hidden%%",
        "Shown\n\n> %%\n> hidden to the end",
        "`%%` shown %%hidden%% and `%%`",
        "```\n%% shown\n```\n%%hidden%%",
        "%% ``` %%\nShown %%hidden%%\n```",
        "```\nShown %%hidden%%",
        "A ` tick %%hidden%%, 100%% shown",
        "Shown[^1]\n%%\n[^1]: hidden\n%%",
        "<p>Shown %%hidden%%</p>",
    ],
)
def test_comments_match_nothing_and_appear_nowhere(notes, body):
    notes.write("/comment.md", body)
    assert notes.paths("hidden") == notes.paths('"hidden"') == []
    [match] = notes.search("shown")["matches"]
    assert "hidden" not in json.dumps(match)


def test_protected_documents_change_no_result_on_a_server_or_its_relay(tmp_path):
    origin = Node(tmp_path / "origin")
    add_token = ["token", "add", "--data", "data"]
    token = origin.run(*add_token, "--read", "/private/**", "--publish", "/**")
    relay_token = origin.run(*add_token, "--relay")
    generator = random.Random(2)
    words = ["amber", "amberjack", "birch", "cedar", "dune", "elm", "fern", "gorse"]

    def text(length):
        return " ".join(generator.choices(words, range(1, 9), k=generator.randint(1, length)))

    with origin.running("serve"):
        flags = ["--upstream", origin.mark, "--insecure", "--token", relay_token]
        for number in range(12):
            origin.write(f"/{number}.md", text(20), token)
        queries = [text(4) for _ in range(20)] + ['"gorse fern"', "secret"]
        before = [origin.search(query, limit=4) for query in queries]
        with Node(tmp_path / "relay").running("relay", *flags) as relay:
            wait_for(lambda: relay.request("GET", "/v1/documents/11.md").is_success)
            relay.search("elm")
            for number in range(15):
                origin.write(f"/private/{number}.md", "amber birch " * 40, token, title="Cedar")
            origin.write("/private/last.md", "secret [[/0]]", token)
            for node in (origin, relay):
                wait_for(lambda node=node: node.paths("secret", token) == ["/private/last.md"])
                assert [node.search(query, limit=4) for query in queries] == before
                assert node.request("GET", "/v1/search?q=amber&in=/private").status_code == 401
                assert node.request("GET", "/v1/links?name=last").status_code == 404
                links = "/v1/links?path=/0.md"
                assert node.request("GET", links).json()["backlinks"] == []
                wait_for(
                    lambda node=node, to=links: node.request("GET", to, token).json()["backlinks"]
                )


def test_the_index_follows_writes_and_is_rebuilt_only_if_it_is_unusable(tmp_path):
    node = Node(tmp_path)
    with node.running("serve", "--dev"):
        for name in "abc":
            node.write(f"/{name}.md", "apple")
        assert node.paths("apple") == ["/a.md", "/b.md", "/c.md"]
        node.write("/c.md", "pear")
        node.request("DELETE", "/v1/documents/b.md").raise_for_status()
        assert (node.paths("apple"), node.paths("pear")) == (["/a.md"], ["/c.md"])
    with node.running("serve", "--dev"):
        node.request("DELETE", "/v1/documents/a.md").raise_for_status()
        node.request("POST", "/v1/documents/b.md?unarchive").raise_for_status()
        assert (node.paths("apple"), node.updates()) == (["/b.md"], 1)

    def execute(sql):
        with contextlib.closing(sqlite3.connect(node.index, isolation_level=None)) as database:
            database.execute(sql)

    def overwrite():
        execute("pragma wal_checkpoint(truncate)")
        node.index.write_bytes(b"not a database" * 1000)

    node.expected_warnings.append("the search index failed")
    for damage in (
        lambda: shutil.rmtree(node.index.parent),
        overwrite,
        lambda: execute("pragma user_version = 2"),
        lambda: execute("update origin set epoch = 'another'"),
        # Only a search notices this.
        lambda: execute("delete from texts"),
    ):
        damage()
        with node.running("serve", "--dev"):
            assert (node.paths("apple pear"), node.updates()) == (["/b.md", "/c.md"], 2)


def test_an_index_of_format_1_is_used_as_it_is(tmp_path):
    text = "# Teapots\n\n## Brewing\n\nServe with crème brûlée in 京都.\n"
    with Node(tmp_path).running("serve", "--dev") as node:
        node.write("/tea.md", f"---\naliases: [Chai]\ntags: [drink]\n---\n{text}")
        epoch = node.request("GET", "/v1/lookup").json()["cursor"].rpartition(":")[0]
        node.index.parent.mkdir()
        shutil.copy(TESTDATA / "search-1/index.db", node.index)
        with contextlib.closing(sqlite3.connect(node.index, isolation_level=None)) as database:
            database.execute("update origin set epoch = ?", [epoch])
        for query in ("chai", "drink", "brewing", "pots", '"creme brulee"', "京都"):
            assert node.paths(query, filter="tag=drink") == ["/tea.md"]
        assert node.updates() == 0
