"""Images and PDFs: how they travel, who sees them, and that none runs a script."""

import os
import random
import re
import shutil
import subprocess
from pathlib import Path
from urllib.parse import unquote

import chromium
import pytest
from node import Node
from waiting import wait_for, wait_or_kill

TESTDATA = Path(__file__).resolve().parents[2] / "crates/server/testdata"
LIMIT = 16 << 20

# One pixel.
GIF = b"GIF89a\1\0\1\0\x80\0\0\0\0\0\xff\xff\xff,\0\0\0\0\1\0\1\0\0\2\2D\1\0;"
SVG = b"""<svg xmlns="http://www.w3.org/2000/svg" width="7" height="7" onload="this.id = 'ran'">
<script>document.documentElement.id = "ran"</script></svg>"""
# More than a Mark response of a document may have.
LARGE = random.Random(1).randbytes(4_300_000)


def write_files(folder, files):
    for name, body in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(body)


def read_files(folder):
    files = (file for file in folder.rglob("*") if file.is_file())
    return {str(file.relative_to(folder)): file.read_bytes() for file in files}


def command(node, *args, url=None, code=0):
    """Runs a client command against `node`, and returns all of its output."""
    line = [os.environ["TIDINGS_BIN"], *args, "--insecure", "--url", url or node.mark]
    done = subprocess.run(line, cwd=node.folder, capture_output=True, text=True)
    assert done.returncode == code, done.stderr
    return done.stdout + done.stderr


def article(node, path, token=None):
    """The HTML of a note, from a link index that is current."""

    def current():
        html = node.request("GET", f"/library{path}", token).raise_for_status().text
        return "data-stale" not in html and re.search(r"(?s)<article.*</article>", html)[0]

    return wait_for(current)


def urls(html):
    found = re.findall(r'(?:src|href)="[./]*library([^"]*)"|data-no-file', html)
    return [unquote(url) or None for url in found]


@pytest.fixture(scope="module")
def vault(tmp_path_factory):
    with Node(tmp_path_factory.mktemp("attachments")).running("serve", "--dev") as node:
        for path in ["img/cup.gif", "notes/near.gif", "a/near.gif", "a b.GIF", "paper.pdf"]:
            node.write(f"/vault/{path}", GIF)
        node.write("/vault/img/logo.svg", SVG)
        node.write("/vault/review.pdf.md", "A note")
        yield node


def test_files_survive_import_backup_restore_a_relay_and_export(tmp_path):
    note = b"![[b.PNG]] c d.pdf huge.jpg"
    files = {"a.md": note, "img/b.PNG": b"---\n\xff\0\n---\n", "img/c d.pdf": LARGE}
    origin = Node(tmp_path / "origin")
    write_files(origin.folder / "in", {**files, "huge.jpg": bytes(LIMIT + 1), "film.mp4": b"x"})
    (origin.folder / "in/link.png").symlink_to("img/b.PNG")
    with origin.running("serve", "--dev"):
        output = command(origin, "import", "in", "/v")
        assert "3 imported, 0 unchanged, 0 refused, 2 skipped" in output
        assert "/v/huge.jpg: skipped, because it exceeds the limit of 16 MiB" in output
        assert "(1 .mp4) and 1 attachment over the size limit" in output
        assert "0 imported, 3 unchanged" in command(origin, "import", "in", "/v", url=origin.url)
        origin.run("backup", "all.tar", "--data", "data")
    restored = Node(tmp_path / "restored")
    restored.run("restore", str(origin.folder / "all.tar"), "--data", "data")
    with restored.running("serve", "--dev"):
        flags = ["--upstream", restored.mark, "--insecure"]
        with Node(tmp_path / "relay").running("relay", *flags) as relay:
            for name, url in [("mark", relay.mark), ("http", relay.url)]:
                command(relay, "export", name, "/v", url=url)
                assert read_files(relay.folder / name) == files
            assert urls(article(relay, "/v/a.md")) == ["/v/img/b.PNG?version=1"]
            restored.write("/v/img/b.PNG", GIF)
            wait_for(lambda: urls(article(relay, "/v/a.md")) == ["/v/img/b.PNG?version=2"])
            assert relay.request("GET", "/library/v/img/b.PNG").content == GIF
            restored.request("DELETE", "/v1/documents/v/img/b.PNG").raise_for_status()
            wait_for(lambda: urls(article(relay, "/v/a.md")) == [None])
            assert relay.request("GET", "/library/v/img/b.PNG").status_code == 404


def test_unpublished_notes_are_skipped_unless_they_are_included(vault):
    marks = ["---\ndraft: true\n---", "---\nPublish: 'False'\n---", "+++\ndraft = true\n+++"]
    others = ["---\ndraft: false\nx:\n  publish: false\n---", "draft: true"]
    files = {f"{number}.md": text.encode() for number, text in enumerate(marks + others)}
    write_files(vault.folder / "drafts", files)
    output = command(vault, "import", "drafts", "/all", "--include-drafts")
    assert "5 imported" in output
    assert "included 3 notes marked as unpublished" in output
    output = command(vault, "import", "drafts", "/some")
    assert "skipped 3 notes marked as unpublished" in output
    assert command(vault, "list", "/some").split() == ["3.md", "4.md"]


def test_an_import_in_place_refuses_a_draft(tmp_path):
    node = Node(tmp_path)
    (tmp_path / "data/.tidings").mkdir(parents=True)
    write_files(tmp_path / "data", {"a.md": b"---\ndraft: true\n---\nTea"})
    with pytest.raises(subprocess.CalledProcessError) as refused:
        node.run("import", "data", "--yes")
    assert "--include-drafts" in refused.value.stderr
    assert not (tmp_path / "data/a.md").is_symlink()
    node.run("import", "data", "--yes", "--include-drafts")
    assert (tmp_path / "data/a.md").is_symlink()


def test_a_note_that_may_be_a_draft_is_skipped_and_named(vault):
    drafts = [
        "---\ntitle: Plan: next year\ndraft: true\n---",
        "---\ntags:\n\t- a\ndraft: true\n---",
        "\n---\ndraft: true\n---",
        "---\rdraft: true\r---\r",
        "---\ndraft: true\n--\nTea",
        "+++\ndraft = true\n\nTea",
        "---\npublished: off\n---",
        "\n\n---\ntitle: Plan: next year\n---",
    ]
    others = {"rule.md": b"---\n\nNote: tea: hot", "late.md": b"\n---\ntitle: Tea\n---"}
    files = {f"{number}.md": text.encode() for number, text in enumerate(drafts)}
    write_files(vault.folder / "unreadable", files | others)
    output = command(vault, "import", "unreadable", "/unreadable", "--skip-unpublished")
    assert command(vault, "list", "/unreadable").split() == sorted(others)
    assert all(f"/unreadable/{name}: skipped" in output for name in files)
    assert "/7.md: skipped, because it may be a draft: invalid front matter on line 4" in output
    assert "ignored" not in output


def test_an_attachment_that_no_imported_note_names_is_skipped(vault):
    notes = {
        "tea/index.md": "![](cover.gif) ![[both.gif]] ![[teacup.gif]] ![](my%20pot.gif)",
        "rye/index.md": "---\ndraft: true\nimage: front.gif\n---\n![](cover.gif) ![[both.gif|9]]"
        '![[CUP.gif]] <img src="../up.gif"> ![](caf%C3%A9.gif) ![[pot.gif]] ![[a/deep.gif]]',
    }
    skipped = ["rye/cover", "front", "img/cup", "up", "rye/cafe\u0301", "pot", "a/deep"]
    skipped += ["rye/up", "rye/deep", "unused"]
    imported = ["tea/cover", "both", "teacup", "tea/my pot"]
    files = {name: text.encode() for name, text in notes.items()}
    files |= {f"{name}.gif": GIF for name in skipped + imported}
    write_files(vault.folder / "bundles", files)
    output = command(vault, "import", "bundles", "/bundles")
    assert output.count("no imported note names it") == len(skipped)
    for name in skipped + imported:
        response = vault.request("GET", f"/v1/documents/bundles/{name}.gif")
        assert response.is_success == (name in imported), name


def test_a_mirror_publishes_and_archives_an_attachment_with_its_note(vault):
    folder = vault.folder / "illustrated"
    note = b"![[a.gif]]"
    write_files(folder, {"a.gif": GIF, "z.md": b"Tea"})
    line = [os.environ["TIDINGS_BIN"], "import", "--watch", folder, "/i"]
    mirror = subprocess.Popen([*line, "--url", vault.url], stderr=subprocess.PIPE, text=True)

    def statuses():
        names = ["a.md", "a.gif"]
        return {vault.request("GET", f"/v1/documents/i/{name}").status_code for name in names}

    try:
        assert any("watching" in line for line in mirror.stderr)
        assert statuses() == {404}
        for front_matter, status in [(b"", 200), (b"---\na: b: c\n---\n", 409), (b"", 200)]:
            write_files(folder, {"a.md": front_matter + note})
            wait_for(lambda status=status: statuses() == {status})
    finally:
        mirror.terminate()
        wait_or_kill(mirror)
        mirror.stderr.close()


def test_a_mirror_follows_attachments_and_archives_a_note_that_becomes_a_draft(vault):
    folder = vault.folder / "mirrored"
    write_files(folder, {"a.md": b"Tea", "b.gif": GIF, "c.gif": GIF})
    line = [os.environ["TIDINGS_BIN"], "import", "--watch", "--include-unused", folder, "/m"]
    mirror = subprocess.Popen([*line, "--url", vault.url])

    def read(name):
        return vault.request("GET", f"/v1/documents/m/{name}")

    try:
        wait_for(lambda: all(read(name).is_success for name in ["a.md", "b.gif", "c.gif"]))
        write_files(folder, {"a.md": b"---\ndraft: true\n---\nTea", "b.gif": LARGE[:1_100_000]})
        (folder / "c.gif").unlink()
        wait_for(lambda: read("a.md").status_code == read("c.gif").status_code == 409)
        wait_for(lambda: read("b.gif").content == LARGE[:1_100_000])
        assert read("a.md?version=2").status_code == 404
    finally:
        mirror.terminate()
        wait_or_kill(mirror)


@pytest.mark.parametrize(
    ("text", "url", "markup"),
    [
        ("![[cup.gif]]", "img/cup.gif?version=1", 'alt="cup.gif"'),
        ("![[CUP.gif|300]]", "img/cup.gif?version=1", 'alt="CUP.gif" width="300"'),
        ('![[cup.gif#icon|A "cup]]', "img/cup.gif?version=1#icon", 'alt="A &quot;cup"'),
        ("![[cup.gif|Cup|30x20]]", "img/cup.gif?version=1", 'alt="Cup" width="30" height="20"'),
        ("|a|\n|-|\n|![[cup.gif\\|9]]|", "img/cup.gif?version=1", 'width="9"'),
        ("![[near.gif]]", "notes/near.gif?version=1", "<img"),
        ("![[a/near.gif]]", "a/near.gif?version=1", "<img"),
        ("![Cup|40](cup.gif)", "img/cup.gif?version=1", 'alt="Cup" width="40"'),
        ("![](../a%20b.GIF)", "a b.GIF?version=1", "<img"),
        ("![](/img/cup.gif?raw=true)", "img/cup.gif?version=1", "<img"),
        ('<img src="../img/logo.svg">', "img/logo.svg?version=1", "<img"),
        ("![[paper.pdf#page=3]]", "paper.pdf#page=3", ">paper.pdf</a>"),
        ("[[paper.pdf|Read]]", "paper.pdf", ">Read</a>"),
        ("[Read](paper.pdf)", "paper.pdf", ">Read</a>"),
        ("[[review.pdf]]", "review.pdf.md", "<a"),
        ("![[absent.png]]", None, 'alt="absent.png"'),
        ("![](../cup.gif)", None, "<img"),
        ("[[absent.pdf]]", None, ">absent.pdf</a>"),
    ],
)
def test_references_resolve_as_in_obsidian(vault, text, url, markup):
    vault.write("/vault/notes/tea.md", text)
    html = article(vault, "/vault/notes/tea.md")
    assert urls(html) == [url and f"/vault/{url}"]
    assert markup in html
    assert "data-missing" not in html


def test_the_extension_alone_decides_the_type_and_the_limit(vault):
    vault.write("/page.PNG", "<script>alert(1)</script>")
    for path in ["/library/page.PNG", "/v1/documents/page.PNG", "/v1/documents/page.PNG/v1"]:
        headers = vault.request("GET", path).headers
        assert headers["content-type"] == "image/png"
        assert headers["x-content-type-options"] == "nosniff"
        assert headers["content-security-policy"].startswith("sandbox; default-src 'none';")
    for path in ["a.html", "a.png.js", ".holds/a.png"]:
        response = vault.request("PUT", f"/v1/documents/{path}", content=b"x")
        assert response.json()["error"]["code"] == "bad-document"
    appended = vault.request("POST", "/v1/documents/page.PNG?append", content=b"x")
    assert "cannot append to an attachment" in appended.text
    vault.write("/folder.png/a.md", "Tea")
    assert "a.md" in vault.request("GET", "/library/folder.png").text


def test_clients_that_expect_markdown_meet_no_attachment(vault):
    assert not re.search(r"(?i)gif|img/|paper", command(vault, "list", "/vault"))
    assert "paper.pdf" in command(vault, "list", "/vault", "--attachments")
    for route in ["/v1/lookup?q=logo", "/v1/search?q=documentElement", "/v1/search?q=logo.svg"]:
        assert "/vault/img/" not in vault.request("GET", route).raise_for_status().text
    digest = vault.request("GET", "/library/vault/img/logo.svg").headers["etag"].strip('"')
    assert vault.request("GET", f"/v1/documents/{digest}").status_code == 404
    call = {"name": "read_document", "arguments": {"path": "/vault/img/cup.gif"}}
    response = vault.client.post(
        f"{vault.url}/mcp",
        json={"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": call},
        headers={"accept": "application/json, text/event-stream"},
    )
    assert "only Markdown can be read here" in response.text


@pytest.fixture(scope="module")
def guarded(tmp_path_factory):
    """A server whose `/private` is protected, with the token that can do everything as `token`."""
    node = Node(tmp_path_factory.mktemp("guarded"))
    add_token = ["token", "add", "--data", "data"]
    node.token = node.run(*add_token, "--read", "/private/**", "--publish", "/**")
    node.notes_token = node.run(*add_token, "--publish", "/**/*.md", "--read", "/in/*.md")
    node.relay_token = node.run(*add_token, "--relay")
    with node.running("serve"):
        files = {"private/a.gif": GIF, "private/b.svg": SVG, "x/y/a.gif": GIF, "c.svg": SVG}
        for path, body in {**files, "n.md": "![[a.gif]] ![[b.svg]] ![[c.svg]]"}.items():
            node.write(f"/{path}", body, node.token)
        yield node


def test_an_unreadable_attachment_is_like_a_missing_one_on_a_server_and_its_relay(
    guarded, tmp_path
):
    flags = ["--upstream", guarded.mark, "--insecure", "--token", guarded.relay_token]
    with Node(tmp_path).running("relay", *flags) as relay:
        for node in (guarded, relay):
            private = ["/private/a.gif?version=1", "/private/b.svg?version=1", "/c.svg?version=1"]
            assert urls(article(node, "/n.md", guarded.token)) == private
            assert urls(article(node, "/n.md")) == ["/x/y/a.gif?version=1", None, private[2]]
            assert node.request("GET", "/library/private/a.gif", guarded.token).content == GIF
            for route in ["/library", "/v1/documents"]:
                for name in ["a.gif", "a.gif?version=1", "a.gif/v1", "absent.gif"]:
                    assert node.request("GET", f"{route}/private/{name}").status_code == 401
            assert "private" not in node.request("GET", "/v1/documents/?attachments").text


def test_a_pattern_for_markdown_protects_attachments_but_grants_none(guarded):
    write_files(guarded.folder / "in", {"a.md": b"b.gif c.pdf", "b.gif": GIF, "c.pdf": LARGE})
    output = command(guarded, "import", "in", "/in", "--token", guarded.notes_token)
    assert "1 imported, 0 unchanged, 0 refused, 2 skipped" in output
    assert output.count("not-permitted") == 2
    guarded.write("/in/b.gif", GIF, guarded.token)
    assert guarded.request("GET", "/library/in/b.gif").status_code == 401
    assert guarded.request("GET", "/library/in/b.gif", guarded.notes_token).status_code == 403


def test_a_browser_shows_images_with_a_token_and_runs_no_script_of_an_svg(guarded, tmp_path):
    with chromium.browser(tmp_path) as devtools:
        image = chromium.Tab(devtools, f"{guarded.url}/library/c.svg")
        loaded = "document.readyState == 'complete' && document.documentElement.localName"
        wait_for(lambda: image.evaluate(loaded) == "svg")
        assert image.evaluate("document.documentElement.id + origin") == "null"

        page = chromium.Tab(devtools, f"{guarded.url}/library/n.md")
        widths = "[...document.querySelectorAll('article img')].map((i) => i.naturalWidth).join()"
        wait_for(lambda: page.evaluate(widths) == "1,0,7")
        page.evaluate(f"sessionStorage.token = '{guarded.token}'")
        page.reload()
        wait_for(lambda: page.evaluate(widths) == "1,7,7")

        guarded.write("/private/d.pdf", b"%PDF", guarded.token)
        page.call("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(tmp_path))
        page.call("Page.navigate", url=f"{guarded.url}/library/private/d.pdf")
        link = "document.querySelector('.notice a[data-attachment]')"
        wait_for(lambda: page.evaluate(f"{link}?.text"))
        page.evaluate(f"{link}.click()")
        wait_for(lambda: [file.read_bytes() for file in tmp_path.glob("*.pdf")] == [b"%PDF"])


def test_format_1_is_served_and_a_later_format_is_not(tmp_path):
    versions = tmp_path / "data/versions"
    shutil.copytree(TESTDATA / "attachment-1/versions", versions)
    stored = (versions / "dot.gif/v1").read_bytes()
    write_files(versions, {"later.gif/v1": stored.replace(b"attachment: 1", b"attachment: 2")})
    for name in ["dot.gif", "later.gif"]:
        (tmp_path / "data" / name).symlink_to(f"versions/{name}/v1")
    with Node(tmp_path).running("serve", "--dev") as node:
        assert node.request("GET", "/library/dot.gif").content == GIF
        node.expected_warnings.append("unknown attachment format")
        assert node.request("GET", "/library/later.gif").status_code == 500
        node.write("/new.gif", GIF)
    assert (versions / "new.gif/v1").read_bytes() == stored
