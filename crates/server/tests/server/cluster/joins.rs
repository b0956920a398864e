//! Joins, aggregates and gates on several nodes equal the database under seeded writes.

use std::fs;

use serde_json::{Value, json};
use testkit::postgres::Cluster as Postgres;
use testkit::process::{ServerProcess, wait_for};
use wire::Cursor;

use super::Cluster;
use super::histories::Random;
use super::live_query::{Ndjson, QueryRows, cursor_of};
use super::rows::{expect_failover, metric, run};
use crate::web_callers::{SECRET, in_an_hour, web_token};

const SCHEMA: &str = "
    create table labels (id int primary key, name text);
    create table tasks (id int primary key, team int, label int, points int);
    create table notes (id int primary key, task int);
    create table members (login text primary key, team int);
    insert into labels select n, 'label ' || n from generate_series(0, 3) n;
    insert into tasks select n, n % 2, n % 3, n from generate_series(0, 7) n;
    insert into members values ('ann', 1), ('bob', 1)";

const POLICY: &str = "t.team in (select team from members where login = claims.sub)";

/// Each query's name and SQL.
const QUERIES: [(&str, &str); 2] = [
    (
        "board",
        "select t.id, t.points, l.name from tasks t join labels l on l.id = t.label \
         where t.team = :team order by t.points desc, t.id limit 4",
    ),
    (
        "totals",
        "select l.name, count(*) as tasks, sum(t.points) as points \
         from tasks t left join labels l on l.id = t.label \
         where t.team = :team group by l.name order by l.name",
    ),
];

/// No declared query reads `notes`.
const POSTED: &str =
    "select n.id, t.points from notes n join tasks t on t.id = n.task order by n.id";

/// A subscriber that may show only states of the database, in the order of their commits.
struct Viewer {
    scope: String,
    token: String,
    /// Plain SQL for the rows that this user may see.
    reference: String,
    stream: Option<Ndjson>,
    rows: QueryRows,
    cursor: Option<Cursor>,
    /// The result after each commit, from the one that it shows.
    states: Vec<Vec<Value>>,
}

impl Viewer {
    fn new(user: &str, scope: String, reference: String) -> Self {
        Self {
            scope,
            token: web_token(SECRET, &json!({ "sub": user, "exp": in_an_hour() })),
            reference,
            stream: None,
            rows: QueryRows::default(),
            cursor: None,
            states: Vec::new(),
        }
    }

    fn of_query(user: &str, (name, sql): (&str, &str)) -> Self {
        let policy = POLICY.replace("claims.sub", &format!("'{user}'"));
        let reference = sql.replace(":team", &format!("1 and {policy}"));
        Self::new(user, format!("query:{name}?team=1"), reference)
    }

    /// Posts a statement as a backend does, and starts from the rows of the response.
    fn of_handle(user: &str, node: &ServerProcess, token: &str) -> Self {
        let body = json!({ "sql": POSTED, "user": user, "connection": {} }).to_string();
        let (status, body) = node.web("POST", "/v1/live", token, &body).unwrap();
        assert_eq!(status, 200, "{body}");
        let mut response: Value = serde_json::from_str(&body).unwrap();
        let scope = format!("live:{}", response["handle"].as_str().unwrap());
        let mut viewer = Self::new(user, scope, POSTED.to_owned());
        response["op"] = "snapshot".into();
        viewer.rows.apply(&response);
        response["cursor"] = response["portable_cursor"].take();
        viewer.cursor = cursor_of(&response);
        viewer
    }

    fn move_to(&mut self, node: &ServerProcess) {
        let since = self.cursor.as_ref();
        let stream = Ndjson::open_as(Some(&self.token), node.http(), &self.scope, since);
        self.stream = Some(stream.unwrap());
        wait_for("a first frame", || self.receive());
    }

    /// Applies the next frame, unless none arrives for a moment.
    fn receive(&mut self) -> bool {
        let Some(frame) = self.stream.as_mut().unwrap().poll().unwrap() else {
            return false;
        };
        assert!(frame.get("error").is_none(), "{}: {frame}", self.reference);
        self.rows.apply(&frame);
        self.cursor = cursor_of(&frame);
        if frame["op"] == "patch" || frame["op"] == "snapshot" {
            let rows = self.rows.rows();
            let Some(index) = self.states.iter().position(|state| *state == rows) else {
                panic!("{}\n{rows:?}\nis not in {:?}", self.reference, self.states);
            };
            self.states.drain(..index);
        }
        true
    }

    fn catch_up(&mut self) {
        let expected = self.states.last().unwrap().clone();
        wait_for(&format!("{expected:?} from {}", self.reference), || {
            while self.rows.rows() != expected && self.receive() {}
            self.rows.rows() == expected
        });
    }
}

struct Oracle {
    postgres: Postgres,
    random: Random,
    viewers: Vec<Viewer>,
}

impl Oracle {
    /// Runs `script` as one transaction, and records what each viewer may show after it.
    fn commit(&mut self, script: &str) {
        let selects = self.viewers.iter().map(|viewer| {
            let sql = &viewer.reference;
            format!("(select coalesce(json_agg(result), '[]') from ({sql}) result)")
        });
        let selects = Vec::from_iter(selects).join(", ");
        let script = format!("{script}; select json_build_array({selects})");
        let results: Vec<Vec<Value>> = serde_json::from_str(&self.postgres.sql(&script)).unwrap();
        for (viewer, rows) in self.viewers.iter_mut().zip(results) {
            viewer.states.push(rows);
        }
    }

    fn write(&mut self) {
        let [task, team, label, points] = [8, 2, 4, 100].map(|bound| self.random.below(bound));
        let statement = match self.random.below(8) {
            0 => format!("delete from tasks where id = {task}"),
            1 => format!("delete from labels where id = {label}"),
            2 | 3 => format!(
                "insert into labels values ({label}, 'label {points}') \
                 on conflict (id) do update set name = excluded.name"
            ),
            4 => format!("update tasks set team = {team} where id = {task}"),
            _ => format!(
                "insert into tasks values ({task}, 1, {label}, {points}) \
                 on conflict (id) do update set label = {label}, points = {points}"
            ),
        };
        self.commit(&statement);
    }

    /// Moves Ann to `team`, in a commit that also changes every row of team 1.
    fn transfer_ann(&mut self, team: u32) {
        self.commit(&format!(
            "update tasks set points = points + 1; \
             update members set team = {team} where login = 'ann'"
        ));
    }

    fn compare_through_writes(&mut self) {
        self.viewers.iter_mut().for_each(Viewer::catch_up);
        for burst in [1, 1, 1, 1, 4] {
            (0..burst).for_each(|_| self.write());
            self.viewers.iter_mut().for_each(Viewer::catch_up);
        }
    }

    /// The first viewers are Ann's. They resume from their cursors.
    fn move_ann_to(&mut self, node: &ServerProcess) {
        for viewer in &mut self.viewers[..QUERIES.len()] {
            viewer.move_to(node);
        }
    }
}

fn start() -> (Oracle, Cluster) {
    let postgres = Postgres::start();
    postgres.sql(SCHEMA);
    let queries = QUERIES
        .map(|(name, sql)| format!("[queries.{name}]\nsql = {sql:?}\npolicy = {POLICY:?}\n"));
    let cluster = Cluster::new(&format!(
        "database.url = {:?}\nauth.jwt_secret = {SECRET:?}\nholds.publish_listen = 'off'\n\
         live.tables = ['*']\nlive.secret = 'a secret that all nodes of this test share'\n{}",
        postgres.url(),
        queries.concat()
    ));
    let seed = std::env::var("TIDINGS_TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    let oracle = Oracle {
        postgres,
        random: Random(seed),
        viewers: Vec::new(),
    };
    (oracle, cluster)
}

fn start_leader(cluster: &Cluster) -> ServerProcess {
    let node = cluster.node_with("leader", &[], &[]);
    wait_for("a leader", || metric(&node, "tidings_database_leader") == 1);
    node
}

#[test]
fn gated_joins_equal_the_database_through_revocations_resumes_and_the_loss_of_the_leader() {
    testkit::needs!("nats", "postgres");
    let (mut oracle, cluster) = start();
    for (name, _) in QUERIES {
        let (_, plan) = run(&cluster, &format!("query explain {name}"));
        let is_gate = |line: &str| line.trim_start().starts_with("gate");
        assert!(plan.lines().any(is_gate), "{plan}");
    }
    let mut leader = start_leader(&cluster);
    let follower = cluster.node_with("follower", &[], &[]);
    for user in ["ann", "bob", "outsider"] {
        let viewers = QUERIES.map(|query| Viewer::of_query(user, query));
        oracle.viewers.extend(viewers);
    }
    oracle.commit("");
    for viewer in &mut oracle.viewers {
        viewer.move_to(&follower);
    }
    oracle.compare_through_writes();

    // Ann loses access beside Bob, regains it while she is away, and loses it while she is away.
    oracle.transfer_ann(0);
    oracle.compare_through_writes();
    for (team, node) in [(1, &leader), (0, &follower), (1, &leader)] {
        oracle.transfer_ann(team);
        oracle.move_ann_to(node);
        oracle.compare_through_writes();
    }

    // These commits happen while no node reads the slot.
    assert_no_repairs(&leader);
    expect_failover([&follower]);
    leader.kill();
    oracle.write();
    oracle.transfer_ann(0);
    oracle.move_ann_to(&follower);
    oracle.compare_through_writes();
    oracle.transfer_ann(1);
    oracle.compare_through_writes();
    assert_no_repairs(&follower);

    // A viewer that expects no rows has had no reason to read its stream.
    for viewer in &mut oracle.viewers {
        while viewer.receive() {}
    }
}

fn add_sql_token(cluster: &Cluster) -> String {
    let tokens = cluster.directory.path().join("tokens.toml");
    let config = fs::read_to_string(cluster.config()).unwrap();
    fs::write(
        cluster.config(),
        format!("auth.tokens = {tokens:?}\n{config}"),
    )
    .unwrap();
    let (succeeded, output) = run(cluster, "token add --sql");
    assert!(succeeded, "{output}");
    output.lines().next().unwrap().to_owned()
}

#[test]
fn no_row_is_delivered_after_row_security_is_enabled() {
    testkit::needs!("nats", "postgres");
    let (oracle, cluster) = start();
    let token = add_sql_token(&cluster);
    let _leader = start_leader(&cluster);
    let node = cluster.node_with("follower", &[], &[]);
    node.expect_warnings(&["a posted statement no longer fits"]);
    let body = json!({ "sql": "select id from notes", "public": true, "connection": {} });
    let body = body.to_string();
    let (_, body) = node.web("POST", "/v1/live", &token, &body).unwrap();
    let response: Value = serde_json::from_str(&body).unwrap();
    let scope = format!("live:{}", response["handle"].as_str().unwrap());
    let mut stream = Ndjson::open(node.http(), &scope, cursor_of(&response).as_ref()).unwrap();
    let mut next_frame = || {
        let mut frame = None;
        wait_for("a frame", || {
            frame = stream.poll().unwrap().filter(|frame| frame["op"] != "beat");
            frame.is_some()
        });
        frame.unwrap().to_string()
    };
    oracle.postgres.sql("insert into notes values (1)");
    assert!(next_frame().contains("patch"));
    let migration = "alter table notes enable row level security; insert into notes values (2)";
    oracle.postgres.sql(migration);
    let frame = next_frame();
    assert!(frame.contains("query-failed"), "{frame}");
}

#[test]
fn a_handle_resumes_on_nodes_that_have_not_used_its_table() {
    testkit::needs!("nats", "postgres");
    let (mut oracle, cluster) = start();
    let token = &add_sql_token(&cluster);
    let mut leader = start_leader(&cluster);
    let [issuer, other] = ["issuer", "other"].map(|name| cluster.node_with(name, &[], &[]));

    oracle.commit("insert into notes select n, n from generate_series(0, 7) n");
    for user in ["ann", "bob"] {
        oracle.viewers.push(Viewer::of_handle(user, &issuer, token));
    }
    oracle.commit("");
    for viewer in &oracle.viewers {
        assert_eq!([viewer.rows.rows()], *viewer.states);
    }
    oracle.viewers[1].move_to(&issuer);

    let renumber = "update notes set id = id + 8";
    for node in [&other, &leader, &other] {
        oracle.commit(renumber);
        oracle.viewers[0].move_to(node);
        oracle.compare_through_writes();
        oracle.commit(renumber);
        oracle.viewers.iter_mut().for_each(Viewer::catch_up);
    }
    expect_failover([&issuer, &other]);
    leader.kill();
    oracle.commit(renumber);
    oracle.compare_through_writes();
    assert_no_repairs(&issuer);
    assert_no_repairs(&other);
}

#[test]
fn a_rendered_page_subscribes_on_another_node_without_a_gap() {
    testkit::needs!("nats", "postgres");
    let (mut oracle, cluster) = start();
    let token = &add_sql_token(&cluster);
    let issuer = start_leader(&cluster);
    let other = cluster.node_with("other", &[], &[]);
    oracle.commit("insert into notes select n, n from generate_series(0, 7) n");
    oracle
        .viewers
        .push(Viewer::of_handle("ann", &issuer, token));
    oracle.commit("");
    oracle.viewers[0].move_to(&other);
    oracle.compare_through_writes();
    assert_eq!(metric(&other, "tidings_queries_gaps"), 0);
}

/// The sampling check, or a fallback to whole tables, could hide a missed dependency.
fn assert_no_repairs(node: &ServerProcess) {
    for name in ["tidings_queries_repairs", "tidings_queries_untraced"] {
        assert_eq!(metric(node, name), 0, "{name}: {}", node.log());
    }
}
