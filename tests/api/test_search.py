"""Full-text search: what matches, what stays hidden, and how the index recovers."""

import contextlib
import json
import random
import re
import shutil
import sqlite3
import subprocess
import unicodedata
from pathlib import Path

import pytest
from node import Node as BaseNode
from waiting import wait_for

TESTDATA = Path(__file__).resolve().parents[2] / "crates/server/testdata"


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

    def counter(self, name):
        text = self.client.get(f"{self.admin}/metrics").text
        return int(re.search(rf"^tidings_search_{name}\w* (\d+)$", text, re.MULTILINE)[1])

    def updates(self):
        return self.counter("updates")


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
    for query, limit in [('"' + "w " * 257, "at most 256 words"), ("x" * 8193, "8192 bytes")]:
        error = notes.request("GET", "/v1/search", params={"q": query}).json()["error"]
        assert error["code"] == "bad-parameter" and limit in error["detail"]


def test_a_long_question_is_searched_by_its_rarest_terms(notes):
    question = (
        "先週の会議で決まった新しい予算の使い方について、担当者がまとめた議事録はどのフォルダに"
        "保存されているのか教えてください。できれば承認した人の名前も知りたいです。"
    )
    notes.write("/long/minutes.md", "予算の議事録")
    folder = {"in": "/long"}
    assert notes.paths(question, **folder) == ["/long/minutes.md"]
    notes.write("/long/question.md", question)
    assert notes.paths(f'"{question}"', **folder) == ["/long/question.md"]

    common = " ".join(f"c{number}" for number in range(100))
    absent = " ".join(f"n{number}" for number in range(100))
    for name, body in [("a", common), ("b", common), ("c", "quince"), ("medlar", "fruit")]:
        notes.write(f"/long/{name}.md", body)
    found = notes.paths(f"{absent} {common} quinces medlar", **folder)
    assert sorted(found) == [f"/long/{name}.md" for name in ("a", "b", "c", "medlar")]


def test_invisible_characters_do_not_split_words(notes):
    marks = ["\u00ad", "\u200b", "\u200c", "\u200d", "\u200e", "\u2060", "\ufeff"]
    words = ["Donau", "dampf", "schiff"]
    texts = [mark.join(words) for mark in [*marks, "&shy;", "&#173;", "&#xAD;", "<wbr>"]]
    bodies = texts + [f"<p>{text}</p>" for text in texts]
    for number, body in enumerate(bodies):
        notes.write(f"/shy/{number}.md", body)
    for query in ("Donaudampfschiff", *(f'"{mark.join(words)}"' for mark in marks)):
        assert len(notes.paths(query, limit=100)) == len(bodies), query
    notes.write("/shy/scripts.md", "# Tee\u00adkanne\n\n大\u200b阪 گل\u200cها")
    for query in ("大阪", "گلها", "گل"):
        assert notes.paths(query) == ["/shy/scripts.md"]
    assert notes.run("lookup", "teekanne", "--url", notes.url).startswith("/shy/scripts.md")


def test_an_excerpt_costs_as_much_in_a_long_note_as_in_a_short_one(notes):
    costs = []
    for count in (200, 1500):
        filler = "Unrelated words fill this line. " * count
        notes.write("/far.md", f"{filler}An alpaca. {filler}A zebra grazes. {filler}")
        assert notes.paths("zebra") == ["/far.md"]
        before = notes.counter("excerpt_cost")
        [match] = notes.search("alpaca zebra graz*")["matches"]
        costs.append(notes.counter("excerpt_cost") - before)
        assert re.fullmatch("….{10,50}A zebra grazes.{100,200}…", match["excerpt"])
    assert 0 < max(costs) < 10_000


BLOCKS = [
    "Plain {} text",
    "A **bold {}** and [a link](https://example.org/" + "x" * 300 + ") after it",
    "[a link](https://example.org/" + "x" * 900 + ") and then {}",
    "- one\n- two\n  continued {}",
    "> quoted\n> {}",
    "```\n" + "code line\n" * 60 + "{}\n```",
    "| a | b |\n|---|---|\n| c | {} |",
    "<div>\n<b>bold</b> &amp;\n{}\n</div>",
    "%%\n# Hidden\n\nhidden\n%%\n\nAfter a comment {}",
    '!!! tip "Title"\n\n    Indented {}',
    "".join(f"Cre\u0300me{n} bru\u0302le\u0301e{n} " + "&amp; " * (n % 2) for n in range(300))
    + "{}",
    "東京都でラーメン" * 150 + " {}",
]


@pytest.mark.parametrize(("start", "ending"), [("", "\n"), ("\ufeff", "\r\n")])
@pytest.mark.parametrize("count", [4, 24])
def test_a_match_has_its_section_and_offset(notes, start, ending, count):
    generator = random.Random(count)
    blocks = [BLOCKS[number % len(BLOCKS)] for number in range(count)]
    generator.shuffle(blocks)
    text = "---\ntitle: Located\n---\n# Top\n\n"
    for number, block in enumerate(blocks):
        heading = "" if number % 2 else f"## Part {number} {{#id{number}}}\n\n"
        text += heading + block.format(f"needle{number}x") + "\n\n"
    body = (start + text.replace("\n", ending)).encode()
    notes.write("/located.md", body)
    version = notes.request("GET", "/v1/documents/located.md").headers["tidings-version"]
    for number, block in enumerate(blocks):
        [match] = notes.search(f"needle{number}x")["matches"]
        assert (match["section"], match["version"]) == (f"Top#Part {number & ~1}", int(version))
        assert f"needle{number}x" in match["excerpt"]
        assert 0 <= body.index(f"needle{number}x".encode()) - match["offset"] < 450, block


TAGGED = """---
tags: [Front]
---
# Title #heading

#journal, #日記。 **#bold** #a/b/ #Journal #front #y1984 #1984 #🍵 #cafe\u0301 #one#two
C# word#inner \\#escaped `#code` $x #math$ https://example.org/#url [a #label](#anchor)
[[note#wiki]] <b title="a #attribute">b</b> &#35; %% #comment %% #so\u00adft

- [ ] #task
    - #nested

| #cell |
|---|

```
#fenced
```

    #indented

!!! note

    #admonition
"""


@pytest.mark.parametrize(("start", "ending"), [("", "\n"), ("\ufeff", "\r\n")])
def test_inline_tags_count_as_tags(notes, start, ending):
    body = (start + TAGGED.replace("\n", ending)).encode()
    notes.write("/tagged.md", body, tag="Y1984")
    tags = "Y1984 Front journal 日記 bold a/b 🍵 café one two soft task nested cell admonition"
    for query in ("*", "title"):
        [match] = notes.search(query, tag="journal")["matches"]
        assert match["tags"] == tags.split()
        for tag, count in [("#日記", 1), ("A", 1), ("a/b", 1), ("b", 0), ("jour", 0)]:
            assert len(notes.paths(query, tag=tag)) == count, tag
    for command in ("search", "lookup"):
        line = notes.run(command, "title", "--tag", "日記", "--url", notes.url)
        assert line.startswith("/tagged.md")
    assert "?q=journal" in notes.request("GET", "/library/tagged.md").text
    stored = notes.request("GET", "/v1/documents/tagged.md")
    assert (stored.content, stored.headers["tidings-meta-tags"]) == (body, "Y1984")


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
        # Protected documents must not decide which terms of a long query are the rarest.
        numbered = " ".join(f"w{number}" for number in range(70))
        origin.write("/numbered.md", numbered, token)
        origin.write("/single.md", "hazel", token)
        queries.append(f"hazel {numbered}")
        before = [origin.search(query, limit=4) for query in queries]
        with Node(tmp_path / "relay").running("relay", *flags) as relay:
            wait_for(lambda: relay.request("GET", "/v1/documents/single.md").is_success)
            relay.search("elm")
            for number in range(15):
                origin.write(f"/private/{number}.md", "amber birch " * 40, token, title="Cedar")
            origin.write("/private/last.md", "secret hazel [[/0]]", token)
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


def test_the_command_tells_a_tenant_to_name_its_directory(tmp_path):
    node = Node(tmp_path)
    add_token = ["token", "add", "--data", "data"]
    node.run(*add_token, "--read", "/**")
    token = node.run(*add_token, "--read", "/acme/", "--publish", "/acme/")
    with node.running("serve"):
        node.write("/acme/tea.md", "Brew", token)
        search = ["search", "brew", "--url", node.url, "--token", token]
        with pytest.raises(subprocess.CalledProcessError) as refused:
            node.run(*search)
        assert "name that with --in" in refused.value.stderr
        wait_for(lambda: "/acme/tea.md" in node.run(*search, "--in", "/acme"))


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
        lambda: execute("pragma user_version = 3"),
        lambda: execute("update origin set epoch = 'another'"),
        # Only a search notices this.
        lambda: execute("delete from passages"),
    ):
        damage()
        with node.running("serve", "--dev"):
            assert (node.paths("apple pear"), node.updates()) == (["/b.md", "/c.md"], 2)


@pytest.mark.parametrize(
    ("version", "title_revision", "updates"), [(1, 0, 1), (2, 0, 0), (2, 3, 1), (2, 4, 0)]
)
def test_a_stored_index_is_upgraded_or_used_as_it_is(tmp_path, version, title_revision, updates):
    filler = "Warm the pot. " * 400 if version == 2 else ""
    text = f"# Teapots\n\n## Brewing\n\n{filler}Serve with crème brûlée in 京都.\n"
    with Node(tmp_path).running("serve", "--dev") as node:
        node.write("/tea.md", f"---\naliases: [Chai]\ntags: [drink]\n---\n{text}")
        epoch = node.request("GET", "/v1/lookup").json()["cursor"].rpartition(":")[0]
        node.index.parent.mkdir()
        shutil.copy(TESTDATA / f"search-{version}/index.db", node.index)
        with contextlib.closing(sqlite3.connect(node.index, isolation_level=None)) as database:
            database.execute("update origin set epoch = ?", [epoch])
            database.execute(f"pragma application_id = {title_revision}")
        for query in ("chai", "drink", "brewing", "pots", '"creme brulee"', "京都"):
            assert node.paths(query, filter="tag=drink") == ["/tea.md"]
        [match] = node.search("京都")["matches"]
        assert match["section"] == "Teapots#Brewing" and match["offset"] > len(filler) - 400
        assert "京都" in match["excerpt"] and node.updates() == updates
    assert "rebuilding" not in (tmp_path / "log").read_text()
