"""The two Unicode forms of a name, moving a note, and files that were saved in other ways."""

import contextlib
import json
import os
import subprocess
import threading
import unicodedata
from concurrent.futures import ThreadPoolExecutor

import pytest
from node import Node
from test_attachments import GIF, article, command, urls, write_files
from waiting import PATIENCE_S, wait_for, wait_or_kill


def nfd(text):
    return unicodedata.normalize("NFD", text)


def read(node, path, token=None, **params):
    return node.request("GET", f"/v1/documents{path}", token, params=params)


def put(node, path, token=None, **params):
    response = node.request("PUT", f"/v1/documents{path}", token, content="new", params=params)
    return response.status_code


def names(node, folder, token=None):
    return [entry["name"] for entry in read(node, folder, token).json()["entries"]]


def move(node, source, to, token=None, **params):
    def attempt():
        query = {"from": source, "to": to, **params}
        response = node.request("POST", "/v1/move", token, params=query)
        return response.status_code != 503 and response.json()

    moved = wait_for(attempt)
    return moved["error"]["code"] if "error" in moved else moved


@contextlib.contextmanager
def background(node, *args):
    line = [os.environ["TIDINGS_BIN"], *args, "--insecure"]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(line, cwd=node.folder, text=True, **pipes) as process:
        # Ends a read of its output that would wait forever.
        deadline = threading.Timer(PATIENCE_S, process.kill)
        deadline.start()
        try:
            yield process
        finally:
            deadline.cancel()
            process.kill()
            wait_or_kill(process)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    """A server whose directory has twins, as an earlier release could store them."""
    node = Node(tmp_path_factory.mktemp("names"))
    (node.folder / "data/.tidings").mkdir(parents=True)
    write_files(node.folder / "data/twins", {"é.md": b"NFC", nfd("é.md"): b"NFD"})
    write_files(node.folder / "data/alike", {f"{n}.md": b"# Template" for n in range(4)})
    node.run("import", "data", "--yes")
    for n in range(4):
        os.utime(node.folder / f"data/alike/versions/{n}.md/v1", (1e9, 1e9))
    with node.running("serve", "--dev"):
        yield node


@pytest.fixture(scope="module")
def guarded(tmp_path_factory):
    node = Node(tmp_path_factory.mktemp("guarded"))

    def token(*patterns):
        flags = [part for path in patterns for part in ("--read", path, "--publish", path)]
        return node.run("token", "add", "--data", "data", *flags)

    node.writer = node.run("token", "add", "--data", "data", "--publish", "/**")
    node.stored, node.typed = token(nfd("/privé/**")), token("/café/**")
    node.mover, node.secret = token("/mine/**"), token("/secret/**")
    node.editor = node.run(
        "token", "add", "--data", "data", "--read", "/secret/**", "--publish", "/**"
    )
    with node.running("serve"):
        yield node


def test_either_spelling_reaches_a_note_on_a_server_and_its_relay(node, tmp_path):
    node.write(nfd("/dé/účel.md"), "# One")
    node.write(nfd("/dé/č.gif"), GIF)
    node.write("/dé/sub/index.md", "[a](../účel.md) [b](/dé/účel) ![](../č.gif) [c](/dé/)")
    assert [name for name in names(node, "/") if name.startswith("d")] == [nfd("dé")]
    assert put(node, "/dé/účel.md", expect=0) == 412
    with Node(tmp_path).running("relay", "--upstream", node.mark, "--insecure") as relay:
        for server in (node, relay):
            assert command(server, "fetch", "/dé/účel.md/v1").startswith("# One")
            assert read(server, "/dé/účel.md", versions="").json()["total"] == 1
            assert read(server, "/dé/č.gif").content == GIF
            assert nfd("účel.md") in command(server, "list", "/dé")
            assert nfd("/dé/účel.md") in command(server, "lookup", "one", "--in", "/dé")
            html = article(server, "/dé/sub/index.md")
            assert urls(html)[:3] == [nfd("/dé/účel.md")] * 2 + [nfd("/dé/č.gif?version=1")]
            assert "data-missing" not in html
        assert put(node, "/dé/účel.md", expect=1) == 201
        wait_for(lambda: read(relay, "/dé/účel.md").text == "new")
    assert nfd("/dé/účel.md") in command(node, "search", "new", "--in", "/dé")
    graph = command(node, "graph", "/dé/účel.md").splitlines()
    assert [line for line in graph if line.startswith("edge")] == [
        nfd("edge\t/dé/sub/index.md\t/dé/účel.md")
    ]


def test_twins_keep_their_own_content_and_links(node):
    assert [read(node, path).text for path in ("/twins/é.md", nfd("/twins/é.md"))] == ["NFC", "NFD"]
    node.write("/twins/links.md", nfd("[a](é.md)") + " [b](é.md)")
    assert urls(article(node, "/twins/links.md")) == [nfd("/twins/é.md"), "/twins/é.md"]


@pytest.mark.parametrize("transport", ["mark", "url"])
def test_a_watch_receives_its_own_spelling_and_no_twin(node, transport):
    since = read(node, "/").json()["cursor"]
    node.write(nfd(f"/ü{transport}/ö.md"), "x")
    for path in (nfd("/twins/é.md"), "/twins/é.md"):
        node.write(path, "x")
    node.write("/twins/é.md", "NFC")
    node.write(nfd("/twins/é.md"), "NFD")
    node.write("/twins/é.md", "NFC", title=transport)
    last = int(read(node, "/twins/é.md").headers["tidings-version"])
    for scope, expected in [
        (f"/ü{transport}/", [(f"/ü{transport}/" + nfd("ö.md"), 1)]),
        (f"/ü{transport}/ö.md", [(f"/ü{transport}/ö.md", 1)]),
        ("/twins/é.md", [("/twins/é.md", version) for version in range(last - 2, last + 1)]),
    ]:
        flags = ["--json", "--since", since, "--url", getattr(node, transport)]
        with background(node, "watch", scope, *flags) as watch:
            records = (json.loads(line) for line in watch.stdout)
            changes = ((line["name"], line["version"]) for line in records if "name" in line)
            assert [next(changes) for _ in expected] == expected


def test_permissions_apply_to_the_stored_spelling(guarded):
    node = guarded
    node.write(nfd("/privé/a.md"), "secret", node.stored)
    assert read(node, "/privé/a.md", node.stored).text == "secret"
    for path in ["/privé/a.md", "/privé/a.md/v1", "/privé/absent.md", "/privé/"]:
        assert read(node, path).status_code == 404
    assert put(node, "/privé/a.md", node.typed) == 403
    assert put(node, "/privé/b.md", node.stored) == 201
    assert names(node, nfd("/privé/"), node.stored) == ["a.md", "b.md"]

    # Only the other spelling of this directory is protected.
    node.write(nfd("/café/a.md"), "public", node.writer)
    assert put(node, "/café/a.md", node.typed) == 403
    assert put(node, "/café/a.md", node.writer) == 409
    assert put(node, "/café/b.md", node.writer) == put(node, "/café/c.md", node.typed) == 201
    assert names(node, nfd("/café/")) == ["a.md"]
    assert read(node, nfd("/café/b.md")).status_code == 404


def test_import_and_a_mirror_keep_one_document_for_both_spellings(node):
    write_files(node.folder / "mac", {nfd("é/ü.md"): b"one"})
    write_files(node.folder / "linux", {"é/ü.md": b"one"})
    mirror = ["import", "--watch", "--source", "s", "--url", node.mark]
    for folder in ("mac", "linux"):
        with background(node, *mirror, folder, "/m") as process:
            assert any("watching" in line for line in process.stderr)
            (node.folder / folder / f"{folder}.md").write_text("x")
            wait_for(lambda folder=folder: read(node, f"/m/{folder}.md").status_code == 200)
            # A document without a file would be archived no later than this one.
            (node.folder / folder / f"{folder}.md").unlink()
            wait_for(lambda folder=folder: read(node, f"/m/{folder}.md").status_code == 409)
    assert read(node, "/m/é/ü.md").text == "one"
    output = command(node, "import", "linux", "/m")
    assert "0 imported, 1 unchanged" in output
    assert "no file" not in output
    write_files(node.folder / "linux", {nfd("é/ü.md"): b"two"})
    assert "differs only in Unicode form" in command(node, "import", "linux", "/n", code=1)
    assert len(names(node, "/n/")) == 1


def test_cr_line_ends_are_read_and_utf_16_is_refused(node):
    text = "---\ntitle: Чай\ntags: [hot]\n---\nText\n"
    files = {"cr.md": text.replace("\n", "\r").encode(), "wide.md": text.encode("utf-16-le")}
    write_files(node.folder / "saved", files)
    assert "wide.md: a document must be valid UTF-8 text: it looks like UTF-16LE" in command(
        node, "import", "saved", "/saved", code=1
    )
    assert "Чай\thot" in command(node, "lookup", "--tag", "hot")
    assert "tags:" not in article(node, "/saved/cr.md")


def test_a_move_keeps_the_history_and_where_each_link_leads(node):
    own = "[a](other.md) ![](cup.gif) ![[cup.gif]] [[other]] [b](later.md#x) [c](idea.md) [d](#x)"
    index = "[[inbox/idea#A|b]] [[idea]] [a](inbox/idea) [b](/v/inbox/idea.md) `[[idea]]`\r\n"
    node.write("/v/inbox/idea.md", "One", tag="first")
    node.write("/v/inbox/idea.md", own, title="Idea")
    for path in ["inbox/other.md", "inbox/cup.gif", "wiki/other.md", "far/away/my plan.md"]:
        node.write(f"/v/{path}", GIF if path.endswith("gif") else "x")
    node.write("/v/index.md", index, title="Index")
    node.write("/v/wiki/list.md", "[[my plan]]")
    history = read(node, "/v/inbox/idea.md", versions="").json()["versions"]
    paths = ["/v/inbox/idea.md", "/v/wiki/my plan.md"]

    assert move(node, paths[0], "/v/index.md") == "collision"
    assert move(node, paths[0], paths[0]) == "bad-parameter"
    assert move(node, *paths, expect=1) == "condition-failed"
    assert "/v/wiki/my plan.md@3" in command(node, "move", *paths)
    assert read(node, paths[0]).status_code == 409
    assert read(node, paths[1], versions="").json()["versions"][1:] == history
    assert read(node, paths[1], version=1).headers["tidings-meta-tags"] == "first"
    assert read(node, paths[1]).headers["tidings-meta-title"] == "Idea"
    assert read(node, paths[1]).text == (
        "[a](../inbox/other.md) ![](../inbox/cup.gif) ![[cup.gif]] [[inbox/other]] "
        "[b](../inbox/later.md#x) [c](my%20plan.md) [d](#x)"
    )
    assert read(node, "/v/index.md").text == (
        "[[wiki/my plan#A|b]] [[wiki/my plan]] [a](wiki/my%20plan) [b](/v/wiki/my%20plan.md) "
        "`[[idea]]`\r\n"
    )
    assert read(node, "/v/index.md").headers["tidings-meta-title"] == "Index"
    assert read(node, "/v/wiki/list.md").text == "[[away/my plan]]"

    repeated = move(node, *paths)
    assert (repeated["version"], repeated["repaired"], repeated["unrepaired"]) == (3, [], [])
    assert move(node, *reversed(paths))["version"] == 4
    assert "[c](idea.md)" in read(node, paths[0]).text


def test_a_move_needs_both_paths_and_reports_only_readable_notes(guarded):
    node = guarded
    for path in ["/mine/a.md", "/mine/links.md", "/public.md", "/secret/links.md"]:
        node.write(path, "[a](/mine/a.md)", node.writer)
    assert move(node, "/mine/a.md", "/mine/b.md") == "unauthorized"
    assert move(node, "/mine/a.md", "/b.md", node.mover) == "not-permitted"
    assert move(node, "/public.md", "/mine/b.md", node.mover) == "not-permitted"
    assert move(node, "/mine/a.md", "/b.md", node.writer) == "not-permitted"
    moved = move(node, "/mine/a.md", "/mine/b.md", node.mover)
    assert moved["repaired"] == ["/mine/b.md", "/mine/links.md"]
    assert moved["unrepaired"] == ["/public.md"]
    assert read(node, "/secret/links.md", node.secret).text == "[a](/mine/a.md)"


def test_a_note_with_the_same_time_and_content_is_not_a_copy(node):
    histories = [read(node, f"/alike/{n}.md", versions="").json()["versions"] for n in range(4)]
    assert histories == [histories[0]] * 4
    node.write("/alike/0.md", "alice")
    for source, to in [(0, 1), (1, 0), (1, 2)]:
        assert move(node, f"/alike/{source}.md", f"/alike/{to}.md") == "collision"
    assert move(node, "/alike/2.md", "/alike/b.md")["version"] == 1
    assert move(node, "/alike/3.md", "/alike/b.md") == "collision"
    assert move(node, "/alike/b.md", "/alike/c.md")["version"] == 1
    assert move(node, "/alike/c.md", "/alike/2.md")["version"] == 1


def test_a_note_with_full_metadata_is_moved_and_published_again(node):
    flags = [f"--meta=k{n:02}={'v' * 17}" for n in range(49)]
    write_files(node.folder, {"full.md": b"x"})
    command(node, "publish", "/full/a.md", "full.md", "--meta=k49=v", *flags)
    assert move(node, "/full/a.md", "/full/b.md")["version"] == 1
    lineage = read(node, "/full/b.md").headers["tidings-meta-move-lineage"]
    assert lineage == "b3f00aebafdb6f28:287489072c3ded49"
    flags += ["--meta=k49=v", f"--meta=move-lineage={lineage}"]
    command(node, "publish", "/full/b.md", "full.md", *flags)
    assert read(node, "/full/b.md").headers["tidings-version"] == "1"


def test_a_move_writes_no_protected_path_into_a_public_note(guarded):
    node = guarded
    own = "[a](later.md) ![](cup.gif)"
    links = {"/q/index.md": "[[plan]]", "/p/index.md": "[x](x.md)"}
    notes = {"/secret/acme/plan.md": "x", "/q/z.md": "x", "/p/x.md": "x", "/secret/acme/a.md": own}
    for path, body in {**links, **notes, "/secret/acme/cup.gif": GIF}.items():
        node.write(path, body, node.writer)
    for source, to, note, text in [
        ("/q/z.md", "/q/plan.md", "/q/index.md", links["/q/index.md"]),
        ("/p/x.md", "/secret/layoffs.md", "/p/index.md", links["/p/index.md"]),
        ("/secret/acme/a.md", "/p/a.md", "/p/a.md", own),
    ]:
        moved = move(node, source, to, node.editor)
        assert (moved["repaired"], moved["unrepaired"]) == ([], [note])
        assert read(node, note).text == text


def test_of_concurrent_moves_of_one_note_only_one_leaves_a_copy(node):
    node.write("/race/a.md", "x")
    with ThreadPoolExecutor(4) as pool:
        results = list(pool.map(lambda n: move(node, "/race/a.md", f"/race/to/{n}.md"), range(4)))
    assert results.count("archived") == 3
    assert len(names(node, "/race/to/")) == 1


def test_the_command_continues_a_history_that_is_too_long_for_one_request(node):
    for n in range(33):
        node.write("/.long/a.md", f"# {n:02}\n\n".ljust(2**20, "-"))
    # Once the link index is ready, the command has no other reason to wait.
    assert move(node, "/.long/absent.md", "/.long/b.md") == "not-found"
    output = command(node, "move", "/.long/a.md", "/.long/b.md")
    assert "at most 1000 versions or 32 MiB, with 1 more to copy" in output
    assert "/.long/b.md@33" in output
