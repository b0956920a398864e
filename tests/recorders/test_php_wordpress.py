"""WordPress, set up as the guide for PHP says."""

import re
import shutil
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import tools
from applications import ROOT, Application
from harness import Backend, Site, replacing, running
from mysql_server import Mysql
from test_scenarios import assert_notifies, stopped_id

CONFIG = r"""<?php
require '%s/clients/php/autoload.php';
Tidings\Live::start();

const DB_USER = '%s', DB_PASSWORD = '', DB_HOST = '127.0.0.1:%d', DB_NAME = '%s';
const DB_CHARSET = 'utf8mb4', WP_DEFAULT_THEME = 'plain', DISABLE_WP_CRON = true;
define('WP_HOME', 'http://127.0.0.1:' . (getenv('PORT') ?: 80));
define('WP_SITEURL', WP_HOME);
$table_prefix = 'wp_';
require ABSPATH . 'wp-settings.php';
"""
PLUGIN = """<?php
add_filter('pre_http_request', fn () => new WP_Error('offline', 'No requests are sent'));
add_filter('pre_wp_mail', '__return_true');
foreach (['core', 'plugins', 'themes'] as $kind) {
    remove_action('admin_init', "_maybe_update_$kind");
}
add_filter('tidings_is_live', fn ($isLive) => $isLive && !isset($_GET['builder']));
add_action('wp_head', fn () => array_map($GLOBALS['wpdb']->query(...), $_GET['sql'] ?? []));
add_action('wp_head', fn () => get_post_meta(1, $_GET['meta'] ?? 'other'));
add_action('wp_head', fn () => match ($_GET['do'] ?? null) {
    'mail' => wp_mail('ann@example.com', 'Subject', 'Text'),
    'option' => update_option('blogname', "WHERE `option_name` = '_transient_a'"),
    'transient' => [set_transient('a', 1, 60), set_transient('a', 2), delete_transient('a')],
    null => null,
});
"""
THEME = "<!doctype html><head><?php wp_head() ?></head><?php the_title() ?>"
INSTALL = """
const WP_INSTALLING = true;
require 'wp-load.php';
require 'wp-admin/includes/upgrade.php';
wp_install('Site', 'ann', 'ann@example.com', false, '', 'password');
"""
SERVE = "exec php -q -d opcache.enable_cli=1 -S 127.0.0.1:$PORT"


def install(root: Path, database: str) -> None:
    source = tools.need("wordpress").parents[1] / "share/wordpress"
    unused = shutil.ignore_patterns("*.js", "wp-config.php", "wp-content")
    shutil.copytree(source, root, symlinks=True, ignore=unused)
    url = urlsplit(database)
    files = {
        "wp-config.php": CONFIG % (ROOT, url.username, url.port, url.path[1:]),
        "wp-content/db.php": (ROOT / "clients/php/wordpress/db.php").read_text(),
        "wp-content/mu-plugins/test.php": PLUGIN,
        "wp-content/themes/plain/index.php": THEME,
        "wp-content/themes/plain/style.css": "/* Theme Name: Plain */",
    }
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    subprocess.run([tools.need("laravel"), "-r", INSTALL], cwd=root, check=True)


@pytest.fixture(scope="module")
def site(
    tmp_path_factory: pytest.TempPathFactory, mysql_servers: Callable[[str], Mysql]
) -> Iterator[Site]:
    folder = tmp_path_factory.mktemp("wordpress")
    root = folder / "site"
    backend = Backend(tmp_path_factory.mktemp("tidings"), mysql_servers("mariadb"))
    try:
        install(root, backend.app.database)
        application = Application("php", "wordpress", "mariadb", ["sh", "-c", SERVE], str(root))
        with running(application, backend, folder) as site:
            login = site.http.post("/wp-login.php", data={"log": "ann", "pwd": "password"})
            assert login.is_redirect
            yield site
    finally:
        backend.stop()


def test_a_post_refetches_when_its_title_changes(site: Site) -> None:
    # The first recording of a table that is not yet captured is `unsure`.
    reason = "unsure"
    while reason == "unsure":
        site.backend.settle()
        _, recording_id = site.record("/?p=1", headers={})
        page = site.backend.subscribe(recording_id)
        title = site.backend.change("wp_posts", "post_title", 1)
        reason = page.reason()
    assert reason == "changed"
    response, _ = site.record("/?p=1", replacing(recording_id))
    assert title in response.text


def test_busy_rows_count_only_for_the_pages_that_ask_for_them(site: Site) -> None:
    app = site.backend.app
    app.sql("""insert into wp_postmeta (post_id, meta_key) values (1, '_edit_lock'), (1, 'mood');
        replace wp_options (option_name, option_value) values ('category_children', 'a:0:{}')""")

    def followed_rows(path: str) -> str:
        _, recording_id = site.record(path, headers={})
        texts = [statement["sql"] for statement in site.proxy.body(recording_id)["statements"]]
        reads = [sql for sql in texts if re.match(r"SELECT .* FROM wp_(options|\w+meta) ", sql)]
        return str([app.select(sql) for sql in reads])

    rows = followed_rows("/?p=1")
    assert all(name in rows for name in ["'blogname'", "'mood'", "'session_tokens'"])
    assert not any(name in rows for name in ["'_edit_lock'", "'cron'", "--wp--preset"])
    for key in ["_edit_lock", ""]:
        assert "'_edit_lock'" in followed_rows(f"/?p=1&meta={key}")
    children = "{'option_value': 'a:0:{}'}"
    assert followed_rows("/?cat=1").count(children) > rows.count(children)


def test_pages_and_lists_are_live_under_the_name_of_their_kind(site: Site) -> None:
    for path, route in {
        "/": "/",
        "/?p=1": "/single/post",
        "/?s=hello": "/search",
        "/?cat=1": "/archive",
        "/wp-admin/edit.php?s=hello&action=-1": "/wp-admin/edit-post",
    }.items():
        response, recording_id = site.record(path, headers={})
        assert site.proxy.body(recording_id)["name"] == route
        [loader] = re.findall(r'<script src="([^"]+)"[^>]* data-tidings-user', response.text)
        assert "/v1/recordings/script.js" in site.http.get(loader).text


def test_editors_previews_actions_and_filtered_pages_are_not_live(site: Site) -> None:
    for path in [
        "/wp-admin/post-new.php",
        "/wp-admin/post.php?post=1&action=edit",
        "/wp-admin/users.php?action=other",
        "/?page_id=3&preview=true",
        "/?builder=1",
    ]:
        response = site.http.get(path)
        assert response.status_code == 200, path
        assert "</head>" in response.text and "tidings-recording" not in response.text, path


def test_a_write_has_its_count_unless_it_can_be_rolled_back(site: Site) -> None:
    steps = ["delete from visits", "", "begin", "delete from drafts", "rollback"]
    _, recording_id = site.record("/?" + "&".join(f"sql[]={sql}" for sql in steps), headers={})
    statements = site.proxy.body(recording_id)["statements"]
    counts = [statement.get("rows") for statement in statements if statement["sql"] in steps]
    assert counts == [1, None]


def test_a_refetch_changes_transients_but_sends_no_mail_and_changes_no_option(site: Site) -> None:
    refetch = replacing("1")
    site.backend.app.sql("insert into visits values (2, '')")
    visits = site.backend.app.select("select * from visits")
    for query in ["do=mail", "do=option", "sql[]=delete from visits"]:
        assert_notifies(site, stopped_id(site.http.get(f"/?p=1&{query}", headers=refetch)))
    assert site.backend.app.select("select * from visits") == visits
    assert "Stopped" not in site.log()
    name = site.backend.app.select("select * from wp_options where option_name = 'blogname'")
    assert name[0]["option_value"] == "Site"
    _, recording_id = site.record("/?p=1&do=transient", refetch)
    statements = site.proxy.body(recording_id)["statements"]
    verbs = {statement["sql"].split()[0] for statement in statements if statement.get("routine")}
    assert verbs == {"INSERT", "UPDATE", "DELETE"}
    assert site.backend.subscribe(recording_id).mode() == "live"
