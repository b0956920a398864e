//! Configuration, start-up and the commands that need no server.

use testkit::postgres::Cluster;
use testkit::process::wait_for;
use testkit::server_log::DATABASE_OUTAGE;

use super::project::{ANY_PORTS, CONFIG, Project, SCHEMA, assert_contains};

fn as_saved_on_windows(text: &str) -> String {
    format!("\u{feff}{}", text.replace('\n', "\r\n"))
}

#[test]
fn every_invalid_declaration_is_reported_with_its_line() {
    let mut project = Project::new();
    let serve = format!("serve {ANY_PORTS}");
    for (from, to, lines, commands) in [
        ("title", "titel", &[5, 16][..], &["check"][..]),
        ("sql = ", "sqll = ", &[5, 11, 16], &["check", &*serve]),
        ("[\"team\"]", "[\"tame\"]", &[12], &["check"]),
        ("[\"task\"]", "[\"tusk\"]", &[22], &["check"]),
    ] {
        let config = CONFIG.replace(from, to);
        for config in [as_saved_on_windows(&config), config] {
            project.write("tidings.toml", &config);
            for command in commands {
                let [_, errors] = project.exits(2, command);
                assert_eq!(errors.lines().count(), lines.len(), "{errors}");
                for (error, line) in errors.lines().zip(lines) {
                    assert_contains(error, &format!("tidings.toml:{line}: "));
                }
            }
        }
    }
    project.write("tidings.toml", CONFIG);
    project.database = "typo.db".to_owned();
    assert_contains(&project.exits(1, &serve)[1], "typo.db");
    project.database.clear();
    assert_contains(&project.exits(2, &serve)[1], "[database]");
}

#[test]
fn types_and_plans_do_not_depend_on_how_the_file_was_saved() {
    let project = Project::empty();
    project.sql(&as_saved_on_windows(SCHEMA));
    project.write("tidings.toml", CONFIG);
    for config in [
        as_saved_on_windows(CONFIG),
        project.ok("serve --print-config"),
    ] {
        project.write("tidings.toml", &config);
        assert_eq!(
            project.ok("types"),
            include_str!("../../../testdata/queries/types.txt")
        );
        assert_contains(
            &project.ok("query explain totals"),
            "plan\tre-executed\nreason\t",
        );
    }
    assert_contains(
        &project.exits(1, "query explain total")[1],
        "team_tasks, totals",
    );
    assert_eq!(project.ok("uninstall"), "", "nothing was installed");
}

#[test]
fn only_changes_that_break_clients_fail_the_check() {
    let project = Project::new();
    project.write("old.json", &project.ok("check --json"));
    project.ok("check --against old.json");
    project.write(
        "old.json",
        include_str!("../../../testdata/queries/interface-v1.json"),
    );
    for (from, to, expected) in [
        ("id, title", "id, team, title", ""),
        ("= :team", "= :team and (:id is null or id = :id)", ""),
        ("= :team", "= :team and id = :id", "`id` is now required"),
        ("= :team", "= 7", "parameter `team` was removed"),
        ("= :team", "= any(:team)", "from int to int[]"),
        (", note from", " from", "column `note` was removed"),
        (", note from", ", team as note from", "from text to int"),
        ("id, title", "id, note as title", "`title` can now be null"),
        ("[\"team\"]", "[\"team\", \"tasks\"]", "totals: key changed"),
        ("mutations.add", "mutations.new", "mutations.add: removed"),
        ("[\"task\"]", "[]", "board: record type `task` was removed"),
    ] {
        project.write("tidings.toml", &CONFIG.replace(from, to));
        let [changes, _] = project.exits((!expected.is_empty()).into(), "check --against old.json");
        assert_contains(&changes, expected);
    }
    project.exits(2, "check --against tidings.toml");
}

const APPLICATION: &str = r#"
create table "order" (id integer primary key, "user" text, password_hash text, "apiToken" text,
    ping_key text);
insert into "order" values (1, 'ada', 'x', 'y', 'z');
create table "it's ""odd""" (id integer primary key);
create table django_migrations (id integer primary key);
create table user_sessions (id integer primary key);
create table log (line text);
"#;

#[test]
fn init_finds_the_database_serves_only_in_development_and_never_overwrites() {
    let mut project = Project::empty();
    project.sql(APPLICATION);
    let database = std::mem::take(&mut project.database);
    assert_contains(
        &project.ok("init --json"),
        r#""queries":["it_s__odd_","order"]"#,
    );
    let config = project.read("tidings.toml") + "# edited\n";
    project.write("tidings.toml", &config);
    project.exits(1, "init");
    assert_eq!(project.read("tidings.toml"), config);
    project.ok("check");
    project.database = database;
    let mut server = project.serve(&[]);
    let [_, refusal] = project.exits(4, "query get order");
    assert_contains(&refusal, "only in development mode");
    assert!(server.stop().success());
    let _server = project.serve(&["--dev"]);
    assert_eq!(project.ok("query get order"), "id\tuser\n1\tada\n");
}

#[test]
fn readiness_follows_postgres_and_its_password_is_never_shown() {
    testkit::needs!("postgres");
    let mut cluster = Cluster::start();
    let mut project = Project::empty();
    project.database = cluster.url().replace('@', ":hunter2@");
    project.sql(APPLICATION);
    let mut shown = project.exits(0, "init").concat() + &project.read("tidings.toml");
    assert_contains(&shown, "the password was not saved");
    assert_contains(&shown, "\ntime_zone = \"UTC\"\n");
    let server = project.serve(&["--dev"]);
    assert_eq!(project.ok("query get order"), "id\tuser\n1\tada\n");
    server.expect_warnings(DATABASE_OUTAGE);
    cluster.stop();
    wait_for("the outage", || {
        server.admin_get("/readyz/database").unwrap().0 == 503
    });
    let (status, readiness) = server.admin_get("/readyz").unwrap();
    assert_eq!(status, 503);
    // Without `--take-over`, it would wait for the database.
    let serve = format!("serve --take-over --data other {ANY_PORTS}");
    for (code, command) in [(0, "serve --print-config"), (3, "check"), (1, &serve)] {
        shown += &project.exits(code, command).concat();
    }
    let addresses = format!(
        "[serve]\nhttp = '{}'\nmark = '{}'\nadmin = '{}'",
        server.http(),
        server.mark(),
        server.admin()
    );
    project.write("doctor.toml", &addresses);
    shown += &project.exits(1, "doctor --config doctor.toml").concat();
    assert_contains(&shown, "BAD   database");
    cluster.restart();
    wait_for("the recovery", || {
        server.admin_get("/readyz").unwrap().0 == 200
    });
    shown += &(readiness + &server.log());
    assert!(!shown.contains("hunter2"), "{shown}");
}
