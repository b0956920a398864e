"""The manual as a site: it builds, its links work, and its contents list every page."""

import re
import runpy
import subprocess
import sys
from pathlib import Path

import tools

ROOT = Path(__file__).resolve().parents[2]
SCRIPT = ROOT / "site/build.py"
BUILD = runpy.run_path(str(SCRIPT))
GUIDE_WORDS_MAX = 1_500


def test_the_site_builds_with_working_links(tmp_path):
    mdbook = tools.need("mdbook")
    command = [sys.executable, SCRIPT, "--out", tmp_path, "--mdbook", mdbook]
    subprocess.run(command, check=True)

    [index] = tmp_path.glob("searchindex*.js")
    assert "docs/operations/troubleshooting.html" in index.read_text()
    commands = (tmp_path / "docs/reference/commands.html").read_text()
    assert 'id="tidings-token-add"' in commands

    links = re.findall(r"\]\((.+?)\)", (tmp_path / "llms.txt").read_text())
    assert "docs/guide/installing.md" in links
    assert [link for link in links if not (tmp_path / link).is_file()] == []


def test_missing_files_and_anchors_are_reported(tmp_path):
    working = ["#here", "b.html", "b.html#there", "https://app.example/"]
    broken = ["#there", "b.html#here", "c.html"]
    links = "".join(f'<a href="{link}">link</a>' for link in working + broken)
    (tmp_path / "a.html").write_text(f'<main><h1 id="here"></h1>{links}</main>')
    (tmp_path / "b.html").write_text('<main><h1 id="there"></h1></main>')
    assert BUILD["broken_links"](tmp_path) == [f"a.html: {link}" for link in broken]


def test_the_contents_list_every_page():
    pages = {*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md")}
    assert pages - set(BUILD["pages"]()) == {ROOT / "docs/SUMMARY.md"}


def test_each_guide_stays_short():
    guides = [*ROOT.glob("docs/guide/*.md"), *ROOT.glob("docs/operations/*.md")]
    lengths = {guide.name: len(guide.read_text().split()) for guide in guides}
    assert {name: words for name, words in lengths.items() if words > GUIDE_WORDS_MAX} == {}
