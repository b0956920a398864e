"""Titles from a leading heading, also in indexes that were stored without them."""

import contextlib
import sqlite3
from pathlib import Path

from test_search import Node

BODY = '<!-- Old links -->\n\n<a id="old"></a>\n\n## Brewing\n\nWarm the pot.\n'


def test_a_leading_subheading_is_the_title_everywhere(tmp_path: Path) -> None:
    with Node(tmp_path).running("serve", "--dev") as node:
        node.write("/ch01.md", BODY)
        node.write("/named.md", BODY, title="Named")
        matches = node.request("GET", "/v1/lookup").json()["matches"]
        for found in (matches, node.search("pot")["matches"]):
            assert {match["title"] for match in found} == {"Brewing", "Named"}
        page = node.request("GET", "/library/ch01.md").text
        assert "<title>Brewing" in page and "<h1>Brewing" not in page
        assert "<h1>Named</h1>" in node.request("GET", "/library/named.md").text


def test_a_search_index_with_earlier_titles_reads_only_those_documents_again(
    tmp_path: Path,
) -> None:
    node = Node(tmp_path)
    with node.running("serve", "--dev"):
        node.write("/ch01.md", BODY)
        node.write("/tea.md", "# Tea\n\nText")
        assert node.paths("pot") == ["/ch01.md"]
    with contextlib.closing(sqlite3.connect(node.index, isolation_level=None)) as database:
        database.execute("update documents set title = 'ch01.md' where path = '/ch01.md'")
        database.execute("pragma application_id = 0")
    for updates in (1, 0):
        with node.running("serve", "--dev"):
            assert [match["title"] for match in node.search("pot")["matches"]] == ["Brewing"]
            assert node.updates() == updates
