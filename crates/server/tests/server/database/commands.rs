//! Reading, watching and writing through a server.

use std::process::Command;
use std::time::Duration;

use client::http::{ApiError, HttpClient, QueryUpdate, QueryWatch, Record};
use serde_json::{Value, json};

use testkit::server_log::assert_quiet;

use super::project::{ANY_PORTS, CONFIG, Project, assert_contains};

#[test]
fn queries_are_read_and_mutations_are_applied_once() {
    let mut project = Project::new();
    let mut server = project.serve(&["--dev"]);
    assert_eq!(
        project.ok("query list"),
        "team_tasks\tincremental\tteam\tid,title,note\ntotals\tre-executed\t\tteam,tasks\n"
    );
    for _ in 0..2 {
        let output = project.ok("mutate add team=8 title=007 --idempotency-key once");
        assert_contains(&output, "task\t[\"4\"]\t");
    }
    assert_eq!(
        project.ok("query get team_tasks team=8"),
        "id\ttitle\tnote\n4\t007\tNULL\n3\tjam\tNULL\n"
    );
    let totals: Value = serde_json::from_str(&project.ok("query get totals --json")).unwrap();
    assert_eq!(totals["rows"][1]["row"]["tasks"], 2);
    let sql = "--sql 'select id from tasks where title = :title' title=jam";
    assert_eq!(
        project.ok(&format!("query watch --exit-after 1 {sql}")),
        "id\n3\n\n"
    );
    let frames = project.ok("watch 'query:team_tasks?team=7' --until-caught-up");
    assert_contains(&frames, "\tsnapshot\ttask\t");
    assert_contains(&frames, "milk");
    let [gap, _] = project.exits(5, "watch 'channel:board?team=7' --json --fail-on-gap");
    assert_contains(&gap, "/v1/channels/board/records?team=7");
    for (code, arguments, expected) in [
        (1, "query get nothing", "nothing"),
        (1, "query watch team_tasks team=x", "team"),
        (2, "query get team_tasks 7", "NAME=VALUE"),
        (1, "mutate add team:=7", "title"),
        (2, "mutate add team=1 team=2", "twice"),
    ] {
        assert_contains(&project.exits(code, arguments)[1], expected);
    }
    let _watch = project.spawn(&format!("query watch {sql}"));
    project.wait_for("stdout", "3");
    server.kill();
    project.sql("update tasks set id = 9 where id = 3");
    server.restart();
    project.wait_for("stdout", "9");
    assert!(server.stop().success());
    project.exits(3, "query watch totals");
    assert_contains(&project.ok("uninstall"), "_tidings");
    assert_eq!(project.ok("uninstall"), "");
    assert_eq!(project.sql("delete from tasks"), "4 rows changed\n");
}

#[test]
fn a_watch_in_a_pipe_appends_escaped_results_across_a_crash() {
    let mut project = Project::new();
    let mut server = project.serve(&[]);
    project.exits(4, "query watch --sql 'select id from tasks'");
    let _watch = project.spawn("query watch team_tasks team=8");
    project.wait_for("stdout", "jam");
    server.kill();
    project.sql("update tasks set note = 'a\t\n\x1b[2Jz' where id = 3");
    server.restart();
    project.wait_for("stdout", "z\n\n");
    assert_eq!(
        project.read("stdout"),
        "id\ttitle\tnote\n3\tjam\tNULL\n\nid\ttitle\tnote\n3\tjam\ta\\t\\n\\u{1b}[2Jz\n\n"
    );
}

async fn next_change(watch: &mut QueryWatch) -> QueryUpdate {
    let change = async {
        loop {
            let update = watch.next().await.unwrap();
            if matches!(update, QueryUpdate::Snapshot | QueryUpdate::Patch) {
                return update;
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(60), change)
        .await
        .unwrap()
}

#[tokio::test]
async fn the_rust_client_applies_patches_and_resumes_without_a_snapshot() {
    let mut project = Project::new();
    let mut server = project.serve(&[]);
    let client = HttpClient::new(project.url.parse().unwrap());
    let mut watch = client.watch_query("team_tasks", [("team", "7")]);
    assert!(matches!(
        next_change(&mut watch).await,
        QueryUpdate::Snapshot
    ));
    let values =
        |rows: &[Record]| -> Vec<Value> { rows.iter().map(|it| it.parse().unwrap()).collect() };
    for (statement, while_stopped) in [
        ("update tasks set team = 7", false),
        ("update tasks set title = 'zest' where id = 3", false),
        ("update tasks set note = 'hot' where id = 1", false),
        ("update tasks set title = 'apple' where id = 1", true),
        ("delete from tasks where id = 2", false),
    ] {
        assert!(!while_stopped || server.stop().success());
        project.sql(statement);
        if while_stopped {
            server.restart();
        }
        assert!(
            matches!(next_change(&mut watch).await, QueryUpdate::Patch),
            "{statement}"
        );
        let read = client.query("team_tasks", [("team", "7")]).await.unwrap();
        assert_eq!(values(watch.rows()), values(&read.rows), "{statement}");
    }
}

#[tokio::test]
async fn the_rust_client_watches_a_handle_only_as_its_user() {
    let mut project = Project::new();
    project.write(
        "tidings.toml",
        &format!("{CONFIG}\n[live]\ntables = [\"tasks\"]\n"),
    );
    let server = project.serve(&["--dev"]);
    let sql = "select id, title from tasks where team = ? order by id";
    let request = json!({ "sql": sql, "params": [8], "user": "ann" }).to_string();
    let (status, body) = server.web("POST", "/v1/live", "", &request).unwrap();
    assert_eq!(status, 200, "{body}");
    let response: Value = serde_json::from_str(&body).unwrap();
    let watch_as = |user: &str| {
        let client =
            HttpClient::new(project.url.parse().unwrap()).token(format!("dev-user:{user}"));
        client.watch_handle(response["handle"].as_str().unwrap())
    };
    let titles = |watch: &QueryWatch| -> Vec<Value> {
        watch
            .rows()
            .iter()
            .map(|record| record.parse::<Value>().unwrap()["title"].take())
            .collect()
    };

    let mut watch = watch_as("ann");
    assert!(matches!(
        next_change(&mut watch).await,
        QueryUpdate::Snapshot
    ));
    assert_eq!(titles(&watch), ["jam"]);
    project.sql("update tasks set team = 8 where id = 1");
    assert!(matches!(next_change(&mut watch).await, QueryUpdate::Patch));
    assert_eq!(titles(&watch), ["tea", "jam"]);

    let error = watch_as("bob").next().await.unwrap_err();
    assert!(
        matches!(&error, ApiError::Rejected { code, .. } if code == "not-permitted"),
        "{error:?}"
    );
}

#[test]
fn the_command_that_the_demo_prints_changes_its_database_for_good() {
    let mut project = Project::empty();
    for is_changed in [false, true] {
        let _demo = project.spawn(&format!("demo --data \"it's data\" {ANY_PORTS}"));
        project.wait_for("stderr", "update tasks");
        let banner = project.read("stderr");
        let url = banner
            .lines()
            .find_map(|line| line.trim().strip_suffix("/demo"));
        project.url = url.unwrap().to_owned();
        assert_eq!(project.ok("query get tasks").contains("Hello"), is_changed);
        let command = banner.lines().find(|line| line.contains(" sql ")).unwrap();
        let output = Command::new("sh").args(["-c", command]).output().unwrap();
        assert_eq!(output.stdout, b"1 row changed\n", "{output:?}");
        assert_contains(&project.ok("query get tasks"), "Hello");
        assert_quiet(&project.read("stderr"), &[]);
    }
}
