"""`tidings dev` finds an application's database, and reads its URL as its framework does."""

import os
import socket
import sqlite3
import subprocess
from contextlib import closing
from pathlib import Path

import pytest
from live import only

SECRET = "s3cret"
PORTS = [f"--{name}=127.0.0.1:0" for name in ("http", "mark", "admin")]
TIDINGS = Path(os.environ["TIDINGS_BIN"]).resolve()


def tidings(folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [TIDINGS, *arguments]
    return subprocess.run(command, cwd=folder, env={}, capture_output=True, text=True)


def create(folder: Path, files: dict[str, str | bytes | None]) -> None:
    """Writes the files. `None` stands for a SQLite database with the table `notes`."""
    for name, content in files.items():
        path = folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        if content is None:
            with closing(sqlite3.connect(path)) as db:
                db.execute("create table notes (id int primary key)")
        else:
            path.write_bytes(content.encode() if isinstance(content, str) else content)


def banner(folder: Path, *flags: str, **variables: str) -> str:
    """Everything that `tidings dev` prints, if it is stopped once it has started."""
    command = [TIDINGS, "dev", *PORTS, *flags]
    with subprocess.Popen(
        command, cwd=folder, env=variables, stderr=subprocess.PIPE, text=True
    ) as server:
        text = ""
        for line in server.stderr:
            text += line
            if line.startswith("Tidings is serving"):
                server.terminate()
    assert server.returncode == 0, text
    return text


def suggestions(text: str) -> list[str]:
    lines = (line.partition("tidings dev --database ") for line in text.splitlines())
    return [argument for _, found, argument in lines if found]


@pytest.mark.parametrize(
    ("url", "files"),
    [
        ("sqlite:///{folder}/srv/app.db", ["srv/app.db"]),
        ("sqlite+aiosqlite:///./app.db", ["app.db"]),
        ("sqlite:///app.db", ["instance/app.db"]),
        ("sqlite:///app.db", ["app.db"]),
        ("sqlite:///my%20app.db", ["my app.db"]),
        ("sqlite:///%kernel.project_dir%/var/data.db", ["var/data.db"]),
        ("sqlite3:dev.db?timeout=5000", ["dev.db"]),
        ("file:./dev.db?connection_limit=1", ["prisma/dev.db"]),
        ("file:./dev.db", ["dev.db"]),
        ("file:odd.db?a=b", ["odd.db?a=b"]),
        ("jdbc:sqlite:app.db", ["app.db"]),
        (' "sqlite:app.db"\r\n', ["app.db"]),
    ],
)
def test_a_sqlite_url_opens_the_file_that_its_framework_would(tmp_path, url, files):
    create(tmp_path, dict.fromkeys(files))
    url = url.format(folder=tmp_path)
    result = tidings(tmp_path, "sql", "--database", url, "insert into notes values (1)")
    assert result.returncode == 0, result.stderr
    with closing(sqlite3.connect(tmp_path / files[0])) as db:
        assert db.execute("select * from notes").fetchall() == [(1,)]


def test_parameters_are_no_part_of_a_new_file_s_name(tmp_path):
    url = "file:./dev.db?connection_limit=1"
    tidings(tmp_path, "sql", "--create", "--database", url, "create table notes (id int)")
    assert [path.name for path in tmp_path.glob("*.db*")] == ["dev.db"]


def test_an_absolute_path_is_not_taken_for_a_relative_one(tmp_path):
    absolute = tmp_path / "new.db"
    create(tmp_path, {str(absolute.relative_to("/")): None})
    tidings(tmp_path, "sql", "--create", "--database", f"sqlite:{absolute}", "create table a (b)")
    assert absolute.exists()


@only("postgres")
def test_a_postgres_url_needs_no_editing(app):
    app.sql("create schema shop; create table shop.notes (id int); create table notes (id int)")
    address = app.database.split("://")[1]
    tuning = "pool=5&encoding=utf8&prepared_statements=false&socket_timeout=9&charset=utf8"
    for url, schema in [
        (f"postgis://{address}", "public"),
        (f"pgsql://{address}", "public"),
        (f" 'postgres://{address}'", "public"),
        (f"postgres://{address}?{tuning}&ssl=false", "public"),
        (f"postgres://{address}?workaround=supabase-pooler.vercel", "public"),
        (f"jdbc:postgresql://{address}?currentSchema=shop", "shop"),
        (f"postgres://{address}?search_path=shop,public", "shop"),
    ]:
        result = tidings(app.folder, "sql", "--database", url, "insert into notes values (1)")
        assert result.returncode == 0, result.stderr
        assert app.select(f"delete from {schema}.notes returning id") == [{"id": 1}], url
    for parameters, words in [
        ("sslmod=require&other=1", ['"sslmod"', '"other"']),
        ("TimeZone=UTC", ["database.time_zone"]),
        ("ssl=verify-full", ["TLS"]),
    ]:
        url = f"postgres://{address}?{parameters}"
        error = tidings(app.folder, "sql", "--database", url, "select 1").stderr
        assert all(word in error for word in words), error


@pytest.mark.parametrize(
    ("files", "database", "line"),
    [
        ({"manage.py": "import django", "db.sqlite3": None}, "db.sqlite3", "tidings.django"),
        (
            {
                "app.py": "import flask",
                ".env": "DATABASE_URL=sqlite:///a.db",
                "instance/a.db": None,
            },
            "instance/a.db",
            "tidings.wsgi",
        ),
        (
            {"config/application.rb": "require 'rails/all'", "package.json": "{}"}
            | {f"storage/{name}.sqlite3": None for name in ["development", "test"]},
            "storage/development.sqlite3",
            'gem "tidings"',
        ),
        (
            {"artisan": "", ".env": "DB_CONNECTION=sqlite", "database/database.sqlite": None},
            "database/database.sqlite",
            "@tidingsScript",
        ),
        (
            {"package.json": '{"next": "16"}', "prisma/dev.db": None, "Thumbs.db": "other"}
            | {".env": 'DATABASE_URL="file:./dev.db"'},
            "prisma/dev.db",
            "<Live />",
        ),
    ],
    ids=["django", "flask", "rails", "laravel", "next"],
)
def test_dev_prints_the_command_and_the_lines_for_an_application(tmp_path, files, database, line):
    create(tmp_path, files)
    before = (tmp_path / database).read_bytes()
    text = banner(tmp_path)
    [url] = suggestions(text)
    assert line in text
    assert (tmp_path / database).read_bytes() == before

    text = banner(tmp_path, "--database", url)
    assert "Tidings is serving live pages" in text
    assert f"database   sqlite:{database}\n" in text
    assert line in text
    assert "tidings publish" not in text


@pytest.mark.parametrize(
    ("content", "encoding"),
    [
        ("DATABASE_URL={url}", "utf-8"),
        ("DATABASE_URL={url}\r\nOTHER=1\r\n", "utf-8-sig"),
        ("DATABASE_URL={url}\r\n", "utf-16"),
        ('# café\n# DATABASE_URL=sqlite:old.db\nexport DATABASE_URL = "{url}" # ours', "cp1252"),
        ("DATABASE_URL='{url}'\nKEY=\"a\nDATABASE_URL=sqlite:b.db\"", "utf-8"),
        ("NAME=shop\nDATABASE_URL=postgres://app:{secret}@{host}:{port}/${{NAME}} # ours", "utf-8"),
        (
            "DB_CONNECTION=pgsql\nDB_HOST={host}\nDB_PORT={port}\nDB_DATABASE=shop\n"
            'DB_USERNAME=app\nDB_PASSWORD="{secret}@/#\\"?"',
            "utf-8",
        ),
    ],
)
def test_dev_neither_connects_to_what_it_finds_nor_prints_a_password(tmp_path, content, encoding):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        host, port = listener.getsockname()
        url = f"postgres://app:{SECRET}@{host}:{port}/shop"
        content = content.format(url=url, secret=SECRET, host=host, port=port)
        create(tmp_path, {".env": content.encode(encoding)})
        text = banner(tmp_path, DATABASE_URL=f"postgres://{host}:{port}/other?password={SECRET}")
        listener.setblocking(False)
        with pytest.raises(BlockingIOError):
            listener.accept()
    assert suggestions(text) == ['"$DATABASE_URL"', ".env"]
    assert f"From .env (postgres://app@{host}:{port}/shop)" in text
    assert SECRET not in text


def test_dev_also_finds_the_database_that_a_configuration_lacks(tmp_path):
    create(tmp_path, {"tidings.toml": "[recordings]", "app.db": None})
    result = tidings(tmp_path, "dev", *PORTS)
    assert result.returncode != 0
    assert suggestions(result.stderr) == ["sqlite:app.db"]


def test_the_database_can_be_chosen_by_its_env_file(app):
    app.sql("create table notes (id int)")
    insert = ["sql", "--database", ".env", "insert into notes values (1)"]
    create(app.folder, {".env": "OTHER=1"})
    assert "sets neither DATABASE_URL nor DB_CONNECTION" in tidings(app.folder, *insert).stderr
    create(app.folder, {".env": f'DATABASE_URL="{app.database}"'})
    assert tidings(app.folder, *insert).stdout == "1 row changed\n"


@pytest.mark.parametrize(
    ("content", "local", "cause"),
    [
        ("NAME=one\nDATABASE_URL=sqlite:${NAME}.db", "NAME=two", "${NAME}, which .env.local"),
        ("DATABASE_URL=sqlite:${NAME:-one}.db", "NAME=two", "${NAME}, which .env.local"),
        ("DATABASE_URL=sqlite:one${END}.db\nEND=2", "", "${END}, which no earlier line"),
        ("A=one${END}\nDB_CONNECTION=sqlite\nDB_DATABASE=${A}.db", "", "DB_DATABASE uses ${END}"),
        ("NAME=one\nDATABASE_URL=sqlite:$NAME.db", "", "$NAME, which only some frameworks"),
    ],
)
def test_an_uncertain_variable_is_named(tmp_path, content, local, cause):
    create(tmp_path, {".env": content, ".env.local": local, "one.db": None})
    result = tidings(tmp_path, "sql", "--database", ".env", "insert into notes values (1)")
    assert result.returncode == 2 and cause in result.stderr
    assert cause in banner(tmp_path)


@pytest.mark.parametrize(
    ("url", "is_about_password"),
    [
        ("postgres://app:${UNSET}@127.0.0.1/app", True),
        ("postgres://${OTHER:-app}:a${UNSET}@127.0.0.1:1/app", True),
        ("postgres://127.0.0.1/app?password=${UNSET}", True),
        ("${BASE}/app", True),
        ("${BASE}/app${UNSET}", False),
        ("postgres://app${UNSET}:a@127.0.0.1/app", False),
        ("postgres://app:${UNSET}@${HOST}/app", False),
        ("postgres://127.0.0.1:${UNSET}/app", False),
    ],
)
def test_only_a_flag_refuses_an_uncertain_database(tmp_path, url, is_about_password):
    content = "HOST=127.0.0.1\nBASE=postgres://app:${UNSET}@127.0.0.1\nDATABASE_URL=" + url
    create(tmp_path, {".env": content, ".env.local": "HOST=localhost"})
    result = tidings(tmp_path, "serve", "--print-config", "--database", ".env")
    assert result.returncode == (0 if is_about_password else 2)
    assert ("another password" in result.stderr) == is_about_password

    create(tmp_path, {"tidings.toml": '[database]\nurl = ".env"'})
    result = tidings(tmp_path, "serve", "--print-config")
    assert result.returncode == 0 and "warning: .env: DATABASE_URL uses" in result.stderr


def test_a_server_starts_with_the_uncertain_file_of_its_configuration(tmp_path):
    files = {"app/.env": "DATABASE_URL=sqlite:one${UNSET}.db", "one.db": None}
    create(tmp_path, files | {"tidings.toml": '[database]\nurl = "app/.env"'})
    text = banner(tmp_path)
    assert "no earlier line sets" in text and "relative to that directory" in text


def test_a_certain_url_is_used_beside_uncertain_variables(tmp_path):
    content = "OTHER=${UNSET}\nEMPTY=\nA=a\nDATABASE_URL=sqlite:${A}${EMPTY}${B:-b}$c.db"
    create(tmp_path, {".env": content, ".env.local": "A=a", "ab$c.db": None})
    assert tidings(tmp_path, "sql", "--database", ".env", "select * from notes").returncode == 0


@pytest.mark.parametrize(
    ("setting", "variable", "cause"),
    [
        ("database: two.db", "DATABASE_URL=sqlite3:one.db", None),
        ("url: <%= ENV['DB_URL'] %>", "DB_URL=sqlite3:one.db", None),
        ("url: sqlite3:two.db", "DATABASE_URL=sqlite3:one.db", "has a `url`"),
        ("database: two.db", "DB_URL=sqlite3:one.db", "does not read DB_URL"),
        ("database: two", "DATABASE_URL=postgres://127.0.0.1", "adds the database's name"),
    ],
)
def test_a_variable_is_compared_with_rails_settings(tmp_path, setting, variable, cause):
    settings = f"development:\n  # url: old\n  {setting}\ntest:\n  url: other\n"
    create(tmp_path, {"config/database.yml": settings, ".env": variable, "one.db": None})
    text = banner(tmp_path)
    assert suggestions(text) == ([] if cause else ["sqlite:one.db"])
    result = tidings(tmp_path, "serve", "--print-config", "--database", ".env")
    assert result.returncode == 0
    for output in [text, result.stderr]:
        assert cause in output if cause else "database.yml" not in output


def test_a_sqlite_file_that_rails_does_not_name_is_not_suggested(tmp_path):
    settings = "development:\n  database: db/<%= Rails.env %>.db\ntest:\n  database: old.db\n"
    create(tmp_path, {"config/database.yml": settings, "db/development.db": None, "old.db": None})
    assert suggestions(banner(tmp_path)) == ["sqlite:db/development.db"]
    result = tidings(tmp_path, "init")
    assert "warning: config/database.yml does not name old.db; pass the URL" in result.stderr


def test_init_accepts_a_sqlite_file_whose_name_rails_computes(tmp_path):
    settings = "development:\n  database: <%= ENV.fetch('NAME', 'shop') %>.db\n"
    create(tmp_path, {"config/database.yml": settings, "shop.db": None})
    assert tidings(tmp_path, "init").returncode == 0
    assert "shop.db" in (tmp_path / "tidings.toml").read_text()


def test_an_empty_file_does_not_hide_the_database(tmp_path):
    create(tmp_path, {"app.db": "", "instance/app.db": None})
    result = tidings(tmp_path, "sql", "--database", "sqlite:///app.db", "select * from notes")
    assert result.returncode == 0


@pytest.mark.parametrize(
    ("url", "first", "second"),
    [("file:dev.db", "dev.db", "prisma/dev.db"), ("sqlite:///app.db", "app.db", "instance/app.db")],
)
def test_a_url_that_can_mean_two_databases_is_refused(tmp_path, url, first, second):
    create(tmp_path, {first: None, second: None})
    result = tidings(tmp_path, "sql", "--database", url, "select * from notes")
    assert result.returncode == 2
    assert f'can mean "{first}" or "{second}"' in result.stderr


def test_the_env_file_can_be_at_the_root_of_the_repository(tmp_path):
    url, web = f"sqlite:{tmp_path}/a.db", tmp_path / "apps/web"
    create(tmp_path, {".git": "", ".env": f"DATABASE_URL={url}", "a.db": None})
    create(web, {"data/b.db": None})
    assert suggestions(banner(web)) == [url, "sqlite:data/b.db"]
    select = ["sql", "--database", "../../.env", "select * from notes"]
    assert tidings(web, *select).returncode == 0
    create(tmp_path, {".env": "DATABASE_URL=sqlite:data/b.db"})
    assert "data/b.db can be relative to" in tidings(web, *select).stderr


@pytest.mark.parametrize(
    "packages", ['{"react-router": "7"}', '{"@react-router/express": "7", "express": "5"}']
)
def test_an_unknown_framework_gets_the_list_of_guides(tmp_path, packages):
    create(tmp_path, {"package.json": packages, "app.db": None})
    text = banner(tmp_path, "--database", "app.db")
    assert "EJS" not in text and "docs/guide/fastapi.md" in text
