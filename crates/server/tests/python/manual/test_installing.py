"""Runs the commands of docs/guide/installing.md outside the checkout, and uses the results."""

# ruff: noqa: F811 (the imported fixture is also a parameter name)

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from test_manual import ROOT, follow, session  # noqa: F401

GUIDE = ROOT / "docs/guide/installing.md"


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
    if not os.environ.get("TIDINGS_XTASK"):
        pytest.skip("TIDINGS_XTASK is not set: run cargo xtask clients")
    path = tmp_path_factory.mktemp("dist")
    # The debug binary is large, so compress it quickly.
    shell('GZIP=-1 "$TIDINGS_XTASK" dist --binary "$TIDINGS_BIN" --out .', path)
    return path


@pytest.fixture(params=["git", "dist"])
def install(request, tmp_path):
    """Runs the guide's install command for npm or pip in a new project, and returns its path."""
    project = tmp_path / "project"
    project.mkdir()
    if request.param == "git":
        source, env = "git+", {"REPOSITORY": request.getfixturevalue("repository")}
    else:
        for file in request.getfixturevalue("dist").iterdir():
            (project / file.name).symlink_to(file)
        source, env = "./", {}

    def run(tool, options):
        (project / "package.json").write_text('{ "type": "module" }')
        command = guide_command(f"{tool} install ", source)
        shell(f"{command} {options}", project, **env)
        return project

    return run


def test_the_archive_runs_the_quick_start(dist, session):
    shell(guide_command("tar "), dist)
    [unpacked] = dist.glob("tidings-*/tidings")
    directory = shutil.move(unpacked.parent, session.home / "unpacked")
    session.env |= {"PWD": str(directory), "TIDINGS_BIN": str(directory / "tidings")}
    follow(directory / "README.md", session)


def test_the_npm_package_follows_a_live_query(install, session):
    project = install("npm", "--no-audit")
    package = project / "node_modules/@tidings/client"
    for entry in json.loads((package / "package.json").read_text())["exports"].values():
        assert all((package / file).is_file() for file in entry.values()), entry
    assert not (project / "node_modules/react").exists()

    session.env["PWD"] = str(project)
    session.step("start server /queries", "sh", "tidings demo\n")
    session.step("file first.js", "js", session.substitute(first_block(GUIDE, "js")))
    session.step("start program 'Write the release notes'", "sh", "node first.js\n")
    update = "update tasks set title = 'Installed' where id = '1'"
    session.run(f'tidings sql --database tidings-data/.tidings/demo.db "{update}"')
    session.expect("program", ["Installed"])


def test_the_python_package_runs_its_first_program(install, session):
    project = install("pip", "--target packages")
    assert (project / "packages/tidings/py.typed").is_file()

    session.env |= {"PWD": str(project), "PYTHONPATH": "packages"}
    session.step("start server /readyz", "sh", "tidings\n")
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


def guide_command(start, containing=""):
    lines = GUIDE.read_text().splitlines()
    [command] = [line for line in lines if line.startswith(start) and containing in line]
    return command


def first_block(page, language):
    return re.search(f"^```{language}\n(.*?)^```$", page.read_text(), re.MULTILINE | re.DOTALL)[1]


def shell(script, directory, **variables):
    """Unlike a session, keeps the environment, which may configure a registry or a proxy."""
    if not shutil.which("npm"):
        pytest.skip("npm is not on PATH: install Node.js 20 or later")
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    env = os.environ | {"PATH": path, "npm_config_prefer_offline": "true"} | variables
    subprocess.run(["bash", "-euc", script], cwd=directory, env=env, check=True, timeout=300)
