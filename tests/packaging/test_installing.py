"""Runs the commands of docs/guide/installing.md outside the checkout, and uses the results."""

# ruff: noqa: F811 (the imported fixture is also a parameter name)

import json
import os
import re
import shutil
import signal
import socket
import sqlite3
import subprocess
import sys
import sysconfig
import tomllib
from contextlib import closing
from pathlib import Path
from zipfile import ZipFile

import httpx
import pytest
import tools
import yaml
from test_manual import ROOT, Session, follow, session  # noqa: F401
from waiting import PATIENCE_S, wait_for

GUIDE = ROOT / "docs/guide/installing.md"
USAGE_ERROR = 2

# Each application responds with the title of a note. Its database driver is that of the tests.
NODE_APP = """
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { instrument, liveServer } from "@tidings/client/record";

const Database = createRequire(process.argv[2])("better-sqlite3");
const db = instrument(new Database("app.db"));
liveServer();
createServer((request, response) => {
  response.end(db.prepare("select title from notes where id = ?").get(1).title);
}).listen(8000, "127.0.0.1", () => console.log("listening"));
"""
PYTHON_APP = """
import sys
from wsgiref.simple_server import make_server

sys.path.append(sys.argv[1])
from sqlalchemy import create_engine, text
from tidings.wsgi import LiveMiddleware

engine = create_engine("sqlite:///app.db")

def app(environ, start_response):
    with engine.connect() as connection:
        title = connection.scalar(text("select title from notes where id = :id"), {"id": 1})
    start_response("200 OK", [("Content-Type", "text/plain")])
    return [title.encode()]

server = make_server("127.0.0.1", 8000, LiveMiddleware(app, engine))
print("listening")
server.serve_forever()
"""
FOLLOW_TASKS = """
import { createStore } from "@tidings/client/store";

const store = createStore({ url: "http://127.0.0.1:8080" });
store.query("tasks").subscribe(({ rows }) => console.table(rows));
"""


@pytest.fixture(scope="module")
def repository(tmp_path_factory):
    """The URL of a repository with the current files of the root directory and the clients."""
    if not shutil.which("git"):
        pytest.skip("git is not on PATH: apt-get install git")
    path = tmp_path_factory.mktemp("repository")
    for file in filter(Path.is_file, ROOT.iterdir()):
        if file.name != ".git":
            shutil.copy(file, path)
    installed = shutil.ignore_patterns("node_modules", ".venv")
    shutil.copytree(ROOT / "clients", path / "clients", ignore=installed)
    commit = "git -c user.name=Test -c user.email=test@example.com commit -qm Test --no-gpg-sign"
    shell(f"git init -q && git add . && {commit}", path)
    return path.as_uri()


@pytest.fixture(scope="module")
def dist(tmp_path_factory):
    path = tmp_path_factory.mktemp("dist")
    # The debug binary is large, so it is stripped once and never compressed.
    shell('strip -o server "$TIDINGS_BIN"', path)
    shell(f'TIDINGS_DIST_COMPRESSION=0 "{tools.XTASK}" dist --binary server --out .', path)
    (path / "server").unlink()
    yield path
    shutil.rmtree(path)


@pytest.fixture
def user(dist, session):
    """A session whose directory has only the files of `dist`, with no Rust or server on PATH."""
    project = session.home / "project"
    project.mkdir()
    for file in dist.iterdir():
        (project / file.name).symlink_to(file)
    programs = session.home / "programs"
    programs.mkdir()
    for name in ["bash", "curl", "env", "node", "npx", "sh"]:
        (programs / name).symlink_to(shutil.which(name))
    del session.env["TIDINGS_BIN"]
    session.env |= {"PWD": str(project), "PATH": str(programs), "npm_config_offline": "true"}
    yield session
    shutil.rmtree(project)


@pytest.fixture(params=["git", "dist"])
def install(request, tmp_path):
    """Runs the guide's install command for npm or pip in a new project, and returns its path."""
    project = tmp_path / "project"
    project.mkdir()
    if request.param == "git":
        source = {"npm": "git+", "pip": "git+"}
        env = {"REPOSITORY": request.getfixturevalue("repository")}
    else:
        for file in request.getfixturevalue("dist").iterdir():
            (project / file.name).symlink_to(file)
        source = {"npm": "./tidings-client-*.tgz", "pip": "./tidings-*.whl"}
        env = {}

    def run(tool, options):
        (project / "package.json").write_text('{ "type": "module" }')
        command = guide_command(f"{tool} install ", source[tool])
        shell(f"{command} {options}", project, **env)
        return project

    return run


def test_the_archive_runs_the_quick_start(dist, session):
    shell(guide_command("tar "), dist)
    [unpacked] = dist.glob("tidings-*/tidings")
    directory = shutil.move(unpacked.parent, session.home / "unpacked")
    session.env |= {"PWD": str(directory), "TIDINGS_BIN": str(directory / "tidings")}
    pages = re.findall(r"\]\((.+)\)", (directory / "docs/SUMMARY.md").read_text())
    assert "../clients/python/README.md" in pages
    assert [page for page in pages if not (directory / "docs" / page).is_file()] == []
    follow(directory / "README.md", session)


def test_the_npm_package_with_the_server_runs_the_demo_and_a_live_endpoint(user, js_client):
    project = Path(user.env["PWD"])
    # `--prefix` keeps npm from choosing a project in a parent directory.
    install = guide_command("npm install ", "tidings-server")
    shell(f"{install} --no-audit --ignore-scripts --prefix .", project)
    manifest = json.loads((project / "node_modules/@tidings/client/package.json").read_text())
    user.run("node -p 'process.platform + \" \" + process.arch'")
    assert manifest["os"] + manifest["cpu"] == user.outputs["shell"].text().split()
    assert "scripts" not in manifest

    user.step("start server /demo", "sh", guide_command("npx ") + "\n")
    user.run('curl "http://$TIDINGS_SERVE_HTTP/demo"')
    # Like Ctrl-C, this signals npx and the server. npx can forward it as a second signal.
    user.outputs["server"].expected_warnings.append("exiting immediately")
    user.outputs["server"].stop(signal.SIGINT)
    wait_for(lambda: not is_listening(user), lambda: "the server outlived npx")
    assert user.shell("npx --no-install tidings --no-such-option").wait() == USAGE_ERROR
    assert_is_the_server(project / "node_modules/.bin/tidings", user)

    user.env["PATH"] += f":{project}/node_modules/.bin"
    user.step("file app.mjs", "js", user.substitute(NODE_APP))
    assert_is_live(f"node app.mjs {js_client}/", user)


def test_the_wheel_with_the_server_runs_the_demo_and_a_live_endpoint(user):
    project = Path(user.env["PWD"])
    install = guide_command("pip install ", "tidings_server")
    shell(f"python -m venv --without-pip venv && PIP_PYTHON=venv {install}", project)
    user.env["PATH"] += f":{project}/venv/bin"

    user.step("start server /demo", "sh", guide_command("tidings ") + "\n")
    user.run('curl "http://$TIDINGS_SERVE_HTTP/demo"')
    user.step("file first.py", "python", first_block(ROOT / "clients/python/README.md", "python"))
    user.run('TIDINGS_URL="http://$TIDINGS_SERVE_HTTP" python first.py')
    user.expect("shell", ["already at version 1", "['paid', 'receipt']"])
    user.act(["stop", "server"])
    assert_is_the_server(project / "venv/bin/tidings", user)

    user.step("file app.py", "python", user.substitute(PYTHON_APP))
    assert_is_live(f"python app.py {sysconfig.get_path('purelib')}", user)


@pytest.mark.skipif(sys.platform != "linux", reason="the manylinux tag: run the tests on Linux")
def test_the_wheel_is_tagged_with_the_glibc_version_that_the_binary_needs(dist):
    headers = subprocess.check_output(["objdump", "-p", os.environ["TIDINGS_BIN"]], text=True)
    minors = re.findall(r"GLIBC_2\.(\d+)", headers.replace("ABI_DT_RELR", "2.36"))
    tag = f"py3-none-manylinux_2_{max(map(int, minors))}_{os.uname().machine}"
    [path] = dist.glob(f"tidings_server-*-{tag}.whl")
    with ZipFile(path) as wheel:
        [name] = [name for name in wheel.namelist() if name.endswith("/WHEEL")]
        assert f"Tag: {tag}\n" in wheel.read(name).decode()


def test_each_glob_of_the_guide_matches_one_file(dist):
    globs = re.findall(r"tidings\S*\*\S+", GUIDE.read_text())
    matches = [sorted(dist.glob(glob)) for glob in globs]
    assert sorted(matches) == [[file] for file in sorted(dist.iterdir())]


def test_the_npm_package_follows_a_live_query(install, session):
    project = install("npm", "--no-audit")
    package = project / "node_modules/@tidings/client"
    for entry in json.loads((package / "package.json").read_text())["exports"].values():
        assert all((package / file).is_file() for file in entry.values()), entry
    assert not (project / "node_modules/react").exists()

    session.env["PWD"] = str(project)
    session.step("start server /demo", "sh", "tidings demo\n")
    session.step("file first.js", "js", session.substitute(FOLLOW_TASKS))
    session.step("start program 'Write the release notes'", "sh", "node first.js\n")
    update = "update tasks set title = 'Installed' where id = '1'"
    session.run(f'tidings sql --database tidings-data/.tidings/demo.db "{update}"')
    session.expect("program", ["Installed"])


def test_the_python_package_runs_its_first_program(install, session):
    project = install("pip", "--target packages")
    assert (project / "packages/tidings/py.typed").is_file()

    session.env |= {"PWD": str(project), "PYTHONPATH": "packages"}
    session.step("start server /readyz", "sh", "tidings dev\n")
    session.step(
        "file first.py", "python", first_block(ROOT / "clients/python/README.md", "python")
    )
    # Without site-packages, only the declared dependencies can be imported.
    session.run('TIDINGS_URL="http://$TIDINGS_SERVE_HTTP" python -S first.py')
    session.expect("shell", ["already at version 1", "['paid', 'receipt']"])


def test_the_root_manifest_mirrors_the_npm_package():
    root = json.loads((ROOT / "package.json").read_text().replace("./clients/js/", "./"))
    client = json.loads((ROOT / "clients/js/package.json").read_text())
    for key in root.keys() - {"description", "private", "files", "scripts", "devDependencies"}:
        assert root[key] == client[key], key
    assert root.get("dependencies") == client.get("dependencies")
    assert root["devDependencies"].items() <= client["devDependencies"].items()


def test_every_manifest_has_the_version_of_the_workspace():
    workspace = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]
    python = tomllib.loads((ROOT / "clients/python/pyproject.toml").read_text())["project"]
    chart = yaml.safe_load((ROOT / "deploy/helm/tidings/Chart.yaml").read_text())
    npm = json.loads((ROOT / "clients/js/package.json").read_text())
    lock = json.loads((ROOT / "clients/js/package-lock.json").read_text())
    versions = {manifest["version"] for manifest in [python, chart, npm, lock]}
    assert versions | {chart["appVersion"]} == {workspace["version"]}


def assert_is_the_server(command, session):
    """Checks that `command` is no launcher, and so gets signals and sets the exit code itself."""
    with command.open("rb") as file:
        assert file.read(2) != b"#!"
    session.step("start direct /demo", "sh", f"{command} demo --data direct\n")
    server = session.outputs["direct"]
    server.process.terminate()
    assert server.wait() == 0


def assert_is_live(command: str, session: Session) -> None:
    """Starts an application, and checks that a write signals its recorded request to refetch."""
    tidings_url = f"http://{session.env['TIDINGS_SERVE_HTTP']}"
    app_url = session.substitute("http://127.0.0.1:8000")
    session.env |= {"TIDINGS_URL": tidings_url, "TIDINGS_TIMEOUT_S": str(PATIENCE_S)}
    database = sqlite3.connect(
        Path(session.env["PWD"], "app.db"), timeout=PATIENCE_S, isolation_level=None
    )
    with closing(database), httpx.Client(timeout=PATIENCE_S, trust_env=False) as http:
        database.execute("create table notes (id integer primary key, title text)")
        database.execute("insert into notes values (1, 'Tea')")
        session.step("start server /readyz", "sh", "tidings dev --database sqlite:app.db\n")
        session.step("start app listening", "sh", f"{command}\n")

        def is_signalled_as_changed() -> bool:
            page = http.get(app_url, headers={"Tidings-Record": "1"}).raise_for_status()
            scope = {"scope": f"recording:{page.headers['Tidings-Recording']}"}
            with http.stream("GET", f"{tidings_url}/v1/watch", params=scope) as watch:
                database.execute("update notes set title = title || '!'")
                lines = watch.raise_for_status().iter_lines()
                item = next(line for line in lines if '"op":"refetch"' in line)
            assert http.get(app_url).text == f"{page.text}!"
            return '"reason":"changed"' in item

        # The reason is `unsure` while the table is not followed yet, or if the write overtakes
        # the recorder's `PUT`. A page then refetches too.
        wait_for(is_signalled_as_changed, session.outputs["server"].text)
    session.act(["stop", "server"])


def is_listening(session):
    host, port = session.env["TIDINGS_SERVE_HTTP"].split(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0


def guide_command(start, containing=""):
    lines = GUIDE.read_text().splitlines()
    [command] = [line for line in lines if line.startswith(start) and containing in line]
    return command


def first_block(page, language):
    return re.search(f"^```{language}\n(.*?)^```$", page.read_text(), re.MULTILINE | re.DOTALL)[1]


def shell(script, directory, **variables):
    """Unlike a session, keeps the environment, which may configure a registry or a proxy."""
    tools.need("node")
    tools.need("npm")
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    env = os.environ | {"PATH": path, "npm_config_prefer_offline": "true"} | variables
    subprocess.run(["bash", "-euc", script], cwd=directory, env=env, check=True, timeout=300)
