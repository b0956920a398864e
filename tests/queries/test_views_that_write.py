"""A view that writes opens without a notice, and the printed settings keep it from other tabs."""

import re
import tomllib

import pytest
from live import only
from matrix import further
from recorder import Page, Socket
from test_mysql import MysqlSite
from test_refetches import Tab, report, start_polling
from waiting import wait_for

DATABASES = ["sqlite", "postgres", "mariadb", *further("mysql")]
RECORDINGS = "[recordings]\nrefetch_budget = 1000\n"
GALLERY = """
create table albums (id int primary key, title text);
create table thumbnails (id int primary key, album int);
insert into albums values (1, 'a')"""
THUMBNAILS = """select title, thumbnails.id from albums
    join thumbnails on album = albums.id where albums.id = ?"""
STORE = "insert into thumbnails values (1, 1), (2, 1), (3, 1)"

# `seen_twice` and `modified_at` change with `seen_at`. `shout` and `renamed_at` do not.
ACCOUNTS = """
create table accounts (id int primary key, name varchar(20), seen_at int,
    seen_twice int generated always as (2 * seen_at) stored,
    shout varchar(20) generated always as (upper(name)) stored,
    renamed_at timestamp(6) null, modified_at timestamp(6) null {on_update});
insert into accounts (id, name, seen_at) values (1, 'ann', 0);
"""
MYSQL_ACCOUNTS = ACCOUNTS.format(on_update="on update current_timestamp(6)") + (
    """create trigger touch before update on accounts for each row begin
        if new.name <> old.name then set new.renamed_at = now(6); end if;
    end"""
)
SCHEMAS = {
    "mysql": MYSQL_ACCOUNTS,
    "mariadb": MYSQL_ACCOUNTS,
    "postgres": ACCOUNTS.format(on_update="")
    + """create function touch() returns trigger language plpgsql as $$ begin
        if new.name <> old.name then new.renamed_at := now(); end if;
        new.modified_at := now();
        return new;
    end $$;
    create trigger touch before update on accounts for each row execute function touch()""",
    "sqlite": ACCOUNTS.format(on_update="").replace("(6)", "")
    + """create trigger touch after update on accounts begin
        update accounts set modified_at = strftime('%Y-%m-%d %H:%M:%f', 'now') where id = new.id;
    end;
    create trigger renamed after update of name on accounts begin
        update accounts set renamed_at = datetime('now') where id = new.id;
    end""",
}
ACCOUNT = "select * from accounts where id = ?"
SEE = "update accounts set seen_at = seen_at + 1 where id = 1"


def start(app, schema):
    app.sql(schema)
    site = MysqlSite(app)
    site.reload(RECORDINGS)
    site.settle()
    return site


def open_gallery(site, *others, write=STORE, rows=3):
    """Someone else makes the writes `others` during the request."""
    recording_id = site.recorder.post()
    site.app.sql(write)
    for other in others:
        site.app.sql(other)
    site.recorder.put(recording_id, site.statement(THUMBNAILS, 1), {"sql": write, "rows": rows})
    return Page(site.app, recording_id)


def next_item(page):
    reason = page.reason()
    index = -1 - len(page.socket.reasons[page.scope])
    return reason, page.items()[index].get("unconfirmed", False)


def restart_with_captured_tables(site):
    """Postgres and SQLite report writes only to the tables that were followed at some time."""
    site.recorder.view(THUMBNAILS, 1)
    site.app.stop()
    site.app.start()
    site.settle()


def printed_settings(app):
    """The settings in the log, as a reader copies them."""
    wait_for(lambda: "allow_writes = [" in app.log())
    return "\n".join(re.findall(r"(?:allow_writes|ignore) = \[.*\]", app.log()))


@only(*DATABASES)
@pytest.mark.parametrize("was_captured", [False, True])
def test_a_first_view_is_unconfirmed_and_a_later_write_is_not(app, was_captured):
    site = start(app, GALLERY)
    if was_captured:
        restart_with_captured_tables(site)
    page = open_gallery(site)
    assert next_item(page) == ("unsure", True)
    site.settle()
    assert (page.mode(), page.reasons()) == ("notify", [])
    app.sql("update albums set title = 'b'")
    assert next_item(page) == ("changed", False)


@only(*DATABASES)
@pytest.mark.parametrize(
    "other", ["insert into thumbnails values (4, 1)", "update albums set title = 'b'"]
)
def test_another_write_during_a_first_view_is_an_ordinary_unsure(app, other):
    site = start(app, GALLERY)
    if not app.mysql:
        restart_with_captured_tables(site)
    assert next_item(open_gallery(site, other)) == ("unsure", False)


@only("mysql")
def test_a_write_to_a_followed_table_is_still_its_own_beside_a_new_table(app):
    site = start(app, GALLERY)
    site.open(site.statement("select * from thumbnails"))
    assert next_item(open_gallery(site)) == ("unsure", True)


@only("sqlite")
def test_an_ordinary_unsure_follows_an_unconfirmed_one_also_after_a_reconnection(app):
    site = start(app, GALLERY)
    site.open(site.statement(THUMBNAILS, 1))
    page = open_gallery(site, write="insert into thumbnails values (1, 1)", rows=None)
    assert next_item(page) == ("unsure", True)
    app.sql("insert into thumbnails values (2, 1)")
    assert next_item(page) == ("unsure", False)

    socket = Socket(app)
    socket.request("subscribe", scope=page.scope, since="000000000000:1")
    assert socket.reason(page.scope) == "unsure"
    assert "unconfirmed" not in "".join(socket.received)


def test_the_first_poll_is_unconfirmed_unless_a_later_one_differs(app):
    site = start_polling(app)
    statement = site.statement("select name from users where id = ?", 1)
    late_id = site.recorder.record(statement)
    page = Page(app, site.recorder.record(statement))
    assert next_item(page) == ("unsure", True)
    app.sql("update users set name = 'eve'")
    assert page.reason() == "changed"
    assert next_item(Page(app, late_id)) == ("unsure", False)


@pytest.mark.parametrize(("app", "schema"), SCHEMAS.items(), indirect=["app"], ids=SCHEMAS)
def test_the_printed_settings_keep_a_view_from_changing_other_tabs(app, schema):
    site = start(app, schema)
    Tab(site, ACCOUNT, SEE).settle()
    unlisted = Tab(site, ACCOUNT, SEE).load(is_refetch=False)
    assert (unlisted.page.mode(), unlisted.page.reasons()) == ("notify", [])
    settings = printed_settings(app)
    assert tomllib.loads(settings) == {
        "allow_writes": ["accounts.seen_at"],
        "ignore": ["accounts.modified_at", "accounts.seen_at", "accounts.seen_twice"],
    }
    [advice] = report(site, "/profile")["write_advice"]
    assert tomllib.loads(advice["fix"]) == tomllib.loads(settings)
    assert "changes `accounts.modified_at`, `accounts.seen_twice` with this" in advice["text"]

    site.reload(RECORDINGS + settings)
    Tab(site, ACCOUNT, SEE).settle()
    first = Tab(site, ACCOUNT, SEE).load(is_refetch=False)
    for _ in range(3):
        Tab(site, ACCOUNT, SEE).load(is_refetch=False)
    assert (first.page.mode(), first.page.reasons()) == ("live", [])
    assert report(site, "/profile")["write_advice"] == []
    app.sql("update accounts set name = 'bob'")
    assert first.page.reason() == "changed"


@only("sqlite")
def test_a_whole_table_is_ignored_only_if_its_route_reads_it_and_with_a_warning(app):
    site = start(app, f"{GALLERY}; create table visits (id integer primary key)")
    writes = [{"sql": sql, "rows": 0} for sql in [STORE, "insert into visits values (null)"]]
    Page(app, site.recorder.record(site.statement(THUMBNAILS, 1), *writes))
    assert tomllib.loads(printed_settings(app)) == {
        "allow_writes": ["thumbnails", "visits"],
        "ignore": ["thumbnails"],
    }
    assert "also reads `thumbnails`, so its pages would miss new" in app.log()
