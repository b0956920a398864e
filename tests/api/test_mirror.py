"""A mirrored folder whose notes a person edits as files, and an agent on the server."""

import contextlib
import os
import random
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from node import Node
from test_attachments import write_files
from test_names import move, read
from waiting import wait_for, wait_or_kill

NOTES = 12
ROUNDS = 6


class Mirror:
    """The folder `name` beside a server, which is mirrored to `/name`."""

    def __init__(self, node: Node, name: str, *flags: str, token: str = "") -> None:
        self.node = node
        self.name = name
        self.flags = flags
        self.token = token
        self.folder = node.folder / name
        self.log = node.folder / f"{name}.log"
        # The texts of the files that are open in an editor, which never reloads them.
        self.buffers: dict[str, str] = {}

    @contextlib.contextmanager
    def running(self, url: str = "") -> Iterator[None]:
        """Runs the mirror from the end of its first pass until the block ends, and kills it."""
        line = [os.environ["TIDINGS_BIN"], "import", "--watch", self.name, f"/{self.name}"]
        line += ["--url", url or self.node.mark]
        with self.log.open("w") as log:
            process = subprocess.Popen(
                [*line, "--insecure", *self.flags],
                cwd=self.node.folder,
                env={**os.environ, "TIDINGS_TOKEN": self.token},
                stdout=log,
                stderr=log,
            )
        try:
            self.expect("tidings: watching")
            yield
        finally:
            process.kill()
            wait_or_kill(process)

    def expect(self, text: str) -> None:
        wait_for(lambda: text in self.log.read_text(), self.log.read_text)

    def files(self) -> dict[str, str]:
        files = self.folder.glob("*.md")
        return {file.name: file.read_text() for file in files}

    def documents(self) -> dict[str, str]:
        entries = read(self.node, f"/{self.name}/", self.token).json()["entries"]
        names = [entry["name"] for entry in entries]
        responses = {name: read(self.node, f"/{self.name}/{name}", self.token) for name in names}
        return {name: response.text for name, response in responses.items() if response.is_success}

    def open(self, name: str) -> None:
        self.buffers.setdefault(name, (self.folder / name).read_text())

    def edit(self, name: str, text: str) -> None:
        """Adds a line to the file, or to its buffer, which is then saved and closed."""
        if name in self.buffers:
            (self.folder / name).write_text(f"{self.buffers.pop(name)}\n{text}")
            return
        with (self.folder / name).open("a") as file:
            file.write(f"\n{text}")

    def append(self, name: str, text: str) -> bool:
        target = f"/v1/documents/{self.name}/{name}?append"
        return self.node.request("POST", target, self.token, content=text).is_success

    def rewrite(self, name: str, text: str) -> bool:
        """Adds `text` by a write that drops the metadata, and with it the mirror's marker."""
        path = f"/{self.name}/{name}"
        current = read(self.node, path)
        if not current.is_success:
            return False
        body = f"{current.text}\n{text}"
        headers = {"If-Match": current.headers["ETag"]}
        url = f"{self.node.url}/v1/documents{path}"
        return self.node.client.put(url, content=body, headers=headers).is_success

    def archive(self, name: str) -> None:
        self.node.request("DELETE", f"/v1/documents/{self.name}/{name}")


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Node(tmp_path_factory.mktemp("mirror")).running("serve", "--dev") as node:
        yield node


def words(texts: dict[str, str]) -> set[str]:
    return {word for text in texts.values() for word in text.split()}


@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.parametrize("flags", ["", "--update", "--write-back"])
def test_no_interleaving_of_edits_loses_a_text(node: Node, flags: str, seed: int) -> None:
    rng = random.Random(f"{flags}{seed}")
    mirror = Mirror(node, f"random{seed}{flags}", *flags.split())
    # What each file would contain if only the person wrote to it.
    typed = {f"{number}.md": f"start{number}" for number in range(NOTES)}
    write_files(mirror.folder, {name: text.encode() for name, text in typed.items()})
    written: set[str] = set()

    def act(word: str) -> None:
        name = rng.choice(sorted(typed))
        match rng.choice(3 * ["edit"] + 2 * ["append", "rewrite", "open"] + ["archive", "move"]):
            case "open":
                mirror.open(name)
            case "edit":
                mirror.edit(name, word)
                typed[name] += f"\n{word}"
            case "append" if mirror.append(name, word):
                written.add(word)
            case "rewrite" if mirror.rewrite(name, word):
                written.add(word)
            case "archive":
                mirror.archive(name)
            case "move":
                move(node, f"/{mirror.name}/{name}", f"/{mirror.name}/{word}.md")

    for turn in range(ROUNDS):
        with mirror.running():
            # The rest of the turn overlaps with the pass that this edit starts.
            for name in typed:
                if rng.random() < 0.5:
                    mirror.edit(name, f"turn{turn}")
                    typed[name] += f"\nturn{turn}"
            (mirror.folder / "signal.md").write_text(f"signal{turn}")
            if turn % 2:
                mirror.expect(f"\t/{mirror.name}/")
            for step in range(40):
                act(f"running{turn}x{step}")
        for step in range(10):
            act(f"stopped{turn}x{step}")

    with mirror.running():
        for name in typed:
            mirror.edit(name, "last")
            typed[name] += "\nlast"

        def is_served() -> bool:
            files = mirror.files()
            documents = mirror.documents()
            if flags == "--write-back":
                return files == documents
            return files.items() <= documents.items()

        wait_for(is_served, mirror.log.read_text)
    files = mirror.files()
    assert written and written <= words(mirror.documents())
    assert any(".conflict-" in name for name in mirror.documents())
    if flags == "--write-back":
        assert all(set(text.split()) <= set(files[name].split()) for name, text in typed.items())
    else:
        assert files == {**typed, "signal.md": f"signal{ROUNDS - 1}"}


def test_a_conflict_is_explained_and_both_texts_are_found(node: Node) -> None:
    mirror = Mirror(node, "warned")
    write_files(mirror.folder, {"tea.md": b"Tea", "pot.md": b"Pot", "cup.md": b"Cup"})
    with mirror.running():
        pass
    assert mirror.append("tea.md", "oolong") and mirror.append("cup.md", "saucer")
    move(node, "/warned/pot.md", "/warned/kettle.md")
    with mirror.running():
        mirror.expect("/warned/tea.md: version 2 was written on the server")
        mirror.expect("/warned/pot.md: restored from the archive")
        (mirror.folder / "cup.md").write_text("Cup\nsaucer")
        mirror.edit("tea.md", "sencha")
        mirror.expect("updated\t/warned/tea.md")
        mirror.expect("/warned/kettle.md: not archived")
    [copy] = (name for name in mirror.documents() if ".conflict-" in name)
    mirror.expect(f"kept as /warned/{copy}. Merge it into {mirror.folder.resolve()}/tea.md")
    assert mirror.documents() == {**mirror.files(), copy: "Tea\noolong", "kettle.md": "Pot"}
    for word, name in [("oolong", copy), ("sencha", "tea.md")]:
        assert node.run("search", word, "--url", node.url).startswith(f"/warned/{name}\t")


def test_a_restarted_mirror_finds_its_marker_behind_many_versions(node: Node) -> None:
    mirror = Mirror(node, "long")
    write_files(mirror.folder, {"log.md": b"Start"})
    with mirror.running():
        pass
    assert all(mirror.rewrite("log.md", f"line{number}") for number in range(50))
    mirror.edit("log.md", "person")
    with mirror.running():
        mirror.expect("kept as /long/log.conflict-51-")
        assert mirror.documents()["log.md"] == "Start\nperson"


def test_writing_back_needs_no_copy_while_the_writers_take_turns(node: Node) -> None:
    mirror = Mirror(node, "turns", "--write-back")
    write_files(mirror.folder, {"tea.md": b"Tea", "gone.md": b"Gone"})

    def version(name: str) -> str:
        return node.run("versions", f"/turns/{name}", "--url", node.url)

    with mirror.running(node.url):
        assert mirror.append("tea.md", "agent")
        node.write("/turns/new.md", "New")
        mirror.expect("written\t/turns/tea.md")
        mirror.expect("written\t/turns/new.md")
    mirror.edit("tea.md", "person")
    (mirror.folder / "new.md").unlink()
    (mirror.folder / "gone.md").unlink()
    assert mirror.rewrite("gone.md", "back")
    with mirror.running():
        mirror.expect("archived\t/turns/new.md")
        mirror.expect("written\t/turns/gone.md")
    expected = {"tea.md": "Tea\nagent\nperson", "gone.md": "Gone\nback"}
    assert mirror.files() == mirror.documents() == expected
    before = version("tea.md")
    with mirror.running():
        assert version("tea.md") == before


@pytest.mark.parametrize("restarts", [False, True])
def test_a_stale_save_keeps_what_was_written_back_as_a_copy(node: Node, restarts: bool) -> None:
    mirror = Mirror(node, f"stale{restarts}", "--write-back")
    names = ["first.md", "second.md", "reloaded.md"]
    write_files(mirror.folder, dict.fromkeys([*names, "adopted.md"], b"Start"))
    for text in ["Draft", "Start"]:
        node.write(f"/{mirror.name}/adopted.md", text)

    def write_back(word: str) -> None:
        assert all(mirror.append(name, word) for name in names)
        wait_for(lambda: all(word in mirror.files()[name] for name in names))

    with contextlib.ExitStack() as stack:
        stack.enter_context(mirror.running())
        mirror.open("first.md")
        write_back("one")
        mirror.open("second.md")
        write_back("two")
        wait_for(lambda: mirror.log.read_text().count("written\t") == 2 * len(names))
        if restarts:
            stack.close()
        for name in names:
            mirror.edit(name, "person")
        (mirror.folder / "adopted.md").write_text("Replaced")
        if restarts:
            stack.enter_context(mirror.running())
        wait_for(lambda: mirror.log.read_text().count("updated\t") == len(names) + 1)
        # Only the first save after a write-back can be stale.
        (mirror.folder / "reloaded.md").write_text("Shortened")
        wait_for(lambda: mirror.documents()["reloaded.md"] == "Shortened")
    documents = mirror.documents()
    copies = {name.split(".")[0]: text for name, text in documents.items() if "conflict" in name}
    assert copies == dict.fromkeys(["first", "second"], "Start\none\ntwo")
    assert documents["second.md"] == "Start\none\nperson"


def test_the_start_explains_each_refusal_and_advises_a_safe_fetch(node: Node) -> None:
    mirror = Mirror(node, "ahead")
    write_files(mirror.folder, {"tea.md": b"Tea"})
    with mirror.running():
        assert mirror.append("tea.md", "agent")
    with mirror.running():
        mirror.expect("`tidings fetch PATH > FILE.new && mv FILE.new FILE`")
        mirror.expect("conflict copy (refused)\ntidings: 0 imported, 0 unchanged, 1 refused")
    (mirror.folder / "tea.md").unlink()
    with mirror.running():
        mirror.expect("nothing is archived (refused)\ntidings: 0 imported, 0 unchanged, 1 refused")


@pytest.mark.parametrize("transport", ["mark", "url"])
def test_a_mirror_exits_if_its_token_can_publish_nothing(tmp_path: Path, transport: str) -> None:
    node = Node(tmp_path)
    partial, reader, other_tenant = (
        node.run("token", "add", "--data", "data", *patterns.split())
        for patterns in ["--read /n/ --publish /n/team/", "--read /n/", "--publish /other/"]
    )
    mirror = Mirror(node, "n", token=partial)
    write_files(mirror.folder, {"team/plan.md": b"Plan"})
    with node.running("serve"):
        url = getattr(node, transport)
        with mirror.running(url):
            mirror.expect("1 imported")
        for token in [reader, other_tenant]:
            line = [os.environ["TIDINGS_BIN"], "import", "--watch", "n", "/n", "--insecure"]
            line += ["--url", url, "--token", token]
            ended = subprocess.run(line, cwd=tmp_path, capture_output=True, text=True, timeout=30)
            assert ended.returncode == 4
            assert "tidings: not-permitted: the token cannot publish below /n\n" in ended.stderr
        assert read(node, "/n/team/plan.md", reader).text == "Plan"
        assert read(node, "/n/note.md", reader).status_code == 404


@pytest.mark.parametrize("transport", ["mark", "url"])
def test_a_protected_note_gets_no_public_conflict_copy(tmp_path: Path, transport: str) -> None:
    node = Node(tmp_path)
    patterns = ["--publish", "/**", "--read", "/n/secret.md", "--read", "/n/team/**"]
    mirror = Mirror(node, "n", token=node.run("token", "add", "--data", "data", *patterns))
    names = ["secret.md", "team/plan.md"]
    write_files(mirror.folder, dict.fromkeys(names, b"Start"))
    with node.running("serve"), mirror.running(getattr(node, transport)):
        for name in names:
            assert mirror.append(name, "classified")
            mirror.edit(name, "edit")
        mirror.expect("/n/secret.md: the file and the document have both changed")
        mirror.expect("kept as /n/team/plan.conflict-2-")
        assert mirror.documents()["secret.md"] == "Start\nclassified"
        found = node.request("GET", "/v1/search", params={"q": "classified"}).json()
        assert found["matches"] == []


def test_a_switch_of_branches_makes_no_conflict_copy(node: Node) -> None:
    mirror = Mirror(node, "branches", "--write-back")
    write_files(mirror.folder, {"tea.md": b"Start"})

    def git(arguments: str) -> None:
        identity = ["-c", "user.name=test", "-c", "user.email=test@localhost"]
        command = ["git", *identity, *arguments.split()]
        subprocess.run(command, cwd=mirror.folder, check=True, capture_output=True)

    for arguments in ["init -b main", "add .", "commit -m start", "switch -c agent"]:
        git(arguments)
    with mirror.running():
        assert mirror.append("tea.md", "oolong")
        mirror.expect("written\t/branches/tea.md")
        git("commit -am append")
        git("switch main")
        mirror.expect("updated\t/branches/tea.md")
    assert mirror.documents() == {"tea.md": "Start"}


def test_a_file_is_not_replaced_if_retention_keeps_one_version(tmp_path: Path) -> None:
    node = Node(tmp_path)
    (tmp_path / "tidings.toml").write_text('[[documents.retention]]\npath = "/"\nmax_versions = 1')
    mirror = Mirror(node, "n", "--write-back")
    write_files(mirror.folder, {"a.md": b"Start"})
    with node.running("serve", "--dev"), mirror.running():
        assert mirror.append("a.md", "agent")
        mirror.expect("set `max_versions = 2`")
        assert mirror.files() == {"a.md": "Start"}
        mirror.edit("a.md", "person")
        mirror.expect("kept as /n/a.conflict-2-")


def test_a_draft_that_another_writer_has_published_is_not_archived(node: Node) -> None:
    mirror = Mirror(node, "shared-draft", "--write-back")
    write_files(mirror.folder, {"a.md": b"Start"})
    with mirror.running():
        node.write("/shared-draft/b.md", "---\ndraft: true\n---\nTea")
        mirror.expect("written\t/shared-draft/b.md")
        wait_for(lambda: read(node, "/shared-draft/b.md?version=2").is_success)
    with mirror.running():
        mirror.expect("not archived, because another writer has published it")
        assert mirror.documents() == mirror.files()


def test_a_token_that_cannot_list_the_prefix_ends_the_mirror(tmp_path: Path) -> None:
    node = Node(tmp_path)
    node.run("token", "add", "--data", "data", "--read", "/n/")
    token = node.run("token", "add", "--data", "data", "--publish", "/n/")
    write_files(tmp_path / "n", {"a.md": b"Start"})
    with node.running("serve"), pytest.raises(subprocess.CalledProcessError) as ended:
        node.run("import", "--watch", "n", "/n", "--url", node.url, "--token", token)
    assert "the token cannot list /n" in ended.value.stderr
