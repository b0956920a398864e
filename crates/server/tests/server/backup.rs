//! `tidings backup` and `tidings restore`, through the binary.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread;

use serde_json::Value;
use sha2::{Digest, Sha256};
use tempfile::TempDir;
use testkit::process::{ServerProcess, ask, wait_for};

const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");
const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/backup-1/backup.tar");

const DECLARATIONS: &str = r#"
[events]
shards = 2
[queries.total]
sql = "select id, n from counters"
policy = "true"
[mutations.count]
sql = "update counters set n = n + 1"
policy = "true"
[channels.room]
policy = "true"
events = ["said"]
history = 10000
"#;

/// A working directory with a configuration, the data directory `data` and a SQLite database.
struct Site(TempDir);

impl Site {
    fn new() -> Self {
        let site = Self(tempfile::tempdir().unwrap());
        let (data, database) = (site.path("data"), site.path("app.db"));
        let paths = format!("serve.data = {data:?}\ndatabase.url = {database:?}");
        fs::write(site.path("tidings.toml"), paths + DECLARATIONS).unwrap();
        site
    }

    fn with_database() -> Self {
        let site = Self::new();
        let sql = "create table counters (id integer primary key, n integer);
            insert into counters values (1, 0)";
        assert!(site.output(&["sql", "--create", sql]).status.success());
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn start(&self, flags: &[&str]) -> ServerProcess {
        let config = self.path("tidings.toml");
        let flags = [&["--config", config.to_str().unwrap()], flags].concat();
        ServerProcess::start(TIDINGS, &self.path("data"), &flags)
    }

    fn output(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new(TIDINGS);
        let command = command.env_clear().current_dir(&self.0).args(arguments);
        command.output().unwrap()
    }

    /// Returns stdout and stderr of a command that must exit with `code`.
    #[track_caller]
    fn run(&self, code: i32, line: &str) -> String {
        let output = self.output(&Vec::from_iter(line.split_whitespace()));
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    /// Every file with its size, inode and modification time.
    fn listing(&self) -> Vec<u8> {
        let mut find = Command::new("find");
        let listing = find.arg(self.0.path()).args(["-mindepth", "1", "-ls"]);
        listing.output().unwrap().stdout
    }
}

#[track_caller]
fn request(server: &ServerProcess, method: &str, path: &str, body: &str) -> String {
    let (status, body) = server.web(method, path, "", body).unwrap();
    assert!(status < 300, "{method} {path}: {status} {body}");
    body
}

#[track_caller]
fn json(server: &ServerProcess, method: &str, path: &str, body: &str) -> Value {
    serde_json::from_str(&request(server, method, path, body)).unwrap()
}

fn put_once(server: &ServerProcess, body: &str) -> u16 {
    let (path, header) = ("/v1/documents/once.md", "Idempotency-Key: once\r\n");
    ask(server.http(), "PUT", path, header, body).unwrap().0
}

const CHAIN: [&str; 4] = ["a/1.md", "z/2.md", "b/3.md", "y/4.md"];

/// One write to each store, or a few. Each leaves `round` as the store's state.
const WRITERS: [fn(&ServerProcess, u64); 5] = [
    |server, round| {
        for name in CHAIN {
            let path = format!("/v1/documents/{name}");
            request(server, "PUT", &path, &round.to_string());
        }
    },
    |server, round| {
        let event = format!(r#"{{"type":"counted","data":{round}}}"#);
        request(server, "POST", "/v1/events/o/t/1", &event);
        request(
            server,
            "POST",
            &format!("/v1/events/o/t/1?trim={round}"),
            "",
        );
        if round % 8 == 0 {
            request(server, "POST", "/v1/event-log/compact", "");
        }
    },
    |server, _| drop(request(server, "POST", "/v1/mutations/count", "{}")),
    |server, round| {
        let message = format!(r#"{{"id":"{round}","data":"{round}"}}"#);
        request(server, "POST", "/v1/holds/news", &message);
    },
    |server, round| {
        let event = format!(r#"{{"event":"said","data":{round}}}"#);
        request(server, "POST", "/v1/channels/room", &event);
    },
];

fn assert_contains_rounds(site: &Site, server: &ServerProcess, rounds: [u64; 5]) {
    let read = |name| request(server, "GET", &format!("/v1/documents/{name}"), "");
    let chain = CHAIN.map(|name| read(name).parse::<u64>().unwrap());
    let is_one_moment = chain.is_sorted_by(|a, b| a >= b) && chain[0] - chain[3] <= 1;
    assert!(is_one_moment && chain[3] >= rounds[0], "{chain:?}");
    let versions = json(server, "GET", "/v1/documents/a/1.md?versions", "");
    assert_eq!(versions["chain_valid"], true, "{versions}");

    let url = server.http_url();
    let events = site.run(0, &format!("events read o/t/1 --url {url}"));
    let last: u64 = events.split_whitespace().last().unwrap().parse().unwrap();
    let batch = |version| format!("{version}\tcounted\t{version}\n");
    let is_readable = events == batch(last) || events == batch(last - 1) + &batch(last);
    assert!(is_readable && last >= rounds[1], "{events}");

    let total = json(server, "GET", "/v1/queries/total", "");
    assert!(total["rows"][0]["row"]["n"].as_u64() >= Some(rounds[2]));

    let repeat = format!(r#"{{"id":"{}","data":""}}"#, rounds[3]);
    let published = json(server, "POST", "/v1/holds/news", &repeat);
    assert_eq!(published["repeated"], true);

    let history = json(server, "GET", "/v1/channels/room/history?last=1", "");
    let last = history["events"].as_array().unwrap().last().unwrap();
    assert!(last["data"].as_u64() >= Some(rounds[4]), "{history}");
}

#[test]
fn a_backup_under_concurrent_writes_has_everything_acknowledged_before_it() {
    let site = Site::with_database();
    let server = site.start(&["--dev"]);
    assert_eq!(put_once(&server, "first"), 201);
    let (rounds, is_over) = ([0; 5].map(AtomicU64::new), AtomicBool::new(false));
    let mut backups = Vec::new();
    thread::scope(|scope| {
        for (write, rounds) in WRITERS.iter().zip(&rounds) {
            let (server, is_over) = (&server, &is_over);
            scope.spawn(move || {
                for round in (1..=5000).take_while(|_| !is_over.load(SeqCst)) {
                    write(server, round);
                    rounds.store(round, SeqCst);
                }
            });
        }
        wait_for("writes", || rounds.iter().all(|it| it.load(SeqCst) > 8));
        for name in ["1.tar", "2.tar", "3.tar"] {
            let acknowledged = rounds.each_ref().map(|it| it.load(SeqCst));
            site.run(0, &format!("backup {name}"));
            backups.push((site.path(name), acknowledged));
        }
        is_over.store(true, SeqCst);
    });
    for (file, acknowledged) in backups {
        assert_eq!(file.metadata().unwrap().mode() & 0o777, 0o600);
        let copy = Site::new();
        copy.run(0, &format!("restore {}", file.display()));
        let restored = copy.start(&["--dev"]);
        assert_contains_rounds(&copy, &restored, acknowledged);
        assert_eq!(put_once(&restored, "another request"), 409);
    }
}

#[test]
fn cursors_from_after_the_backup_give_a_gap_even_once_their_numbers_are_reused() {
    let site = Site::with_database();
    let mut server = site.start(&["--dev"]);
    let write = |server: &ServerProcess, round| WRITERS.iter().for_each(|it| it(server, round));
    write(&server, 1);
    let kept = json(
        &server,
        "POST",
        "/v1/events/o/t/1?expect=1",
        r#"{"type":"a"}"#,
    );
    server.stop();
    site.run(0, "backup backup.tar");
    server.restart();
    let cursor = |method, path, body| json(&server, method, path, body)["cursor"].clone();
    let held = json(&server, "POST", "/v1/holds/news", r#"{"data":""}"#);
    let lost = [
        ("/", cursor("PUT", "/v1/documents/lost.md", "lost")),
        (
            "hold:news",
            held["id"].as_str().unwrap().replace('-', ":").into(),
        ),
        (
            "channel:room",
            cursor("POST", "/v1/channels/room", r#"{"event":"said"}"#),
        ),
        (
            "events:o/t/1",
            cursor("POST", "/v1/events/o/t/1", r#"{"type":"a"}"#),
        ),
        ("query:total", cursor("GET", "/v1/queries/total", "")),
    ];
    assert!(site.run(1, "restore backup.tar --force").contains("in use"));
    let elsewhere = site.run(1, "restore backup.tar --force --data other");
    assert!(elsewhere.contains("app.db is in use"), "{elsewhere}");
    server.stop();
    let output = site.run(0, "restore backup.tar --force");
    let moved = output
        .lines()
        .filter_map(|it| it.strip_prefix("Moved the previous "));
    let moved: Vec<_> = moved.map(|it| it.split_once(" to ").unwrap().1).collect();
    let [data, database] = [0, 1].map(|at| Path::new(moved[at].strip_suffix('.').unwrap()));
    assert!(data.join("lost.md").is_file() && database.is_file());

    server.restart();
    (2..5).for_each(|round| write(&server, round));
    let url = server.http_url();
    let watch = |code, scope: &str, cursor: &Value| {
        let since = cursor.as_str().unwrap_or_else(|| panic!("{scope}"));
        let flags = format!("--since {since} --fail-on-gap --exit-after 1 --url {url}");
        site.run(code, &format!("watch {scope} {flags}"))
    };
    for (scope, cursor) in &lost {
        assert!(watch(5, scope, cursor).contains("epoch"), "{scope}");
    }
    watch(0, "events:o/t/1", &kept["cursor"]);
}

#[test]
fn the_first_format_restores_with_its_tokens_and_protected_paths() {
    let site = Site::new();
    site.run(0, &format!("restore {FIXTURE}"));
    let server = site.start(&[]);
    for (path, token, status, text) in [
        ("documents/notes/tea.md?version=1", "", 200, "# Tea"),
        ("documents/old.md", "", 409, "archived"),
        ("documents/private/plan.md", "", 401, "unauthorized"),
        ("documents/private/plan.md", "fixture", 200, "secret"),
        ("events/o/t/1", "fixture", 200, "placed"),
        ("queries/total", "", 200, r#""n":7"#),
    ] {
        let response = server.web("GET", &format!("/v1/{path}"), token, "");
        let (actual, body) = response.unwrap();
        assert!(actual == status && body.contains(text), "{path}: {body}");
    }
}

#[test]
fn nodes_that_share_the_access_files_keep_a_path_protected_after_its_token_is_revoked() {
    let site = Site::new();
    let (tokens, protected) = (site.path("auth/tokens"), site.path("auth/protected"));
    let config = fs::read_to_string(site.path("tidings.toml")).unwrap();
    let auth = format!("auth = {{ tokens = {tokens:?}, protected = {protected:?} }}\n");
    fs::write(site.path("tidings.toml"), auth + &config).unwrap();
    site.run(0, &format!("restore {FIXTURE}"));
    site.run(0, "token revoke fixture");
    fs::remove_dir_all(site.path("data/.tidings")).unwrap();
    let server = site.start(&[]);
    let response = server.web("GET", "/v1/documents/private/plan.md", "", "");
    assert_eq!(response.unwrap().0, 401);
    // A running server would write the file again.
    drop(server);
    fs::remove_file(protected).unwrap();
    assert!(site.run(2, "serve --check").contains("auth.protected"));
}

/// Applies `edit` to the fixture and corrects the checksum.
fn resealed(edit: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut bytes = fs::read(FIXTURE).unwrap();
    edit(&mut bytes);
    let end = bytes.len() - 3 * 512;
    let digits = Sha256::digest(&bytes[..end]).into_iter();
    let digits: String = digits.map(|it| format!("{it:02x}")).collect();
    bytes[end..end + 64].copy_from_slice(digits.as_bytes());
    bytes
}

fn with_entry(name: &str, link: &str) -> Vec<u8> {
    let mut header = tar::Header::new_gnu();
    header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
    if !link.is_empty() {
        header.set_entry_type(tar::EntryType::Symlink);
        header.set_link_name_literal(link).unwrap();
    }
    header.set_size(0);
    header.set_cksum();
    resealed(|bytes| drop(bytes.splice(1024..1024, *header.as_bytes())))
}

#[test]
fn a_damaged_backup_is_refused_before_anything_changes() {
    let site = Site::new();
    site.run(0, &format!("restore {FIXTURE}"));
    let intact = fs::read(FIXTURE).unwrap();
    let (len, mut cases) = (intact.len(), Vec::new());
    for at in [0, 600, len / 2, len - 2048, len - 1536, len - 1024, len - 1] {
        let mut flipped = intact.clone();
        flipped[at] ^= 1;
        cases.extend([(flipped, "damaged"), (intact[..at].to_vec(), "damaged")]);
    }
    let newer = resealed(|bytes| bytes[512 + r#"{"format":"#.len()] = b'2');
    cases.extend([
        (newer, "format version 2"),
        (with_entry("data/../../outside", ""), "unexpected entry"),
        (with_entry("data/link", "../.."), "unexpected entry"),
    ]);
    for (bytes, reason) in cases {
        fs::write(site.path("bad.tar"), bytes).unwrap();
        let before = site.listing();
        let output = site.run(1, "restore bad.tar --force");
        assert!(output.contains(reason), "{output}");
        assert_eq!(site.listing(), before);
    }
}

#[test]
fn nothing_is_overwritten_and_an_interrupted_restore_blocks_the_server() {
    let site = Site::with_database();
    let restore = |code, flags| site.run(code, &format!("restore {FIXTURE} {flags}"));
    assert!(site.run(1, "backup b.tar").contains("not a data directory"));
    assert!(restore(0, "--check").contains("intact"));
    assert!(restore(1, "").contains("app.db exists"));
    assert!(!site.path("data").exists());
    restore(0, "--skip-database");
    assert!(restore(1, "--skip-database").contains("not empty"));
    assert!(
        site.run(1, "backup app.db")
            .contains("not a Tidings backup")
    );
    site.run(0, "backup b.tar");
    site.run(0, "backup b.tar");
    fs::create_dir(site.path("data/old")).unwrap();
    fs::copy(site.path("b.tar"), site.path("data/old/b.tar")).unwrap();
    let nested = site.run(1, "restore data/old/b.tar --force");
    assert!(nested.contains("would be moved aside"), "{nested}");

    fs::create_dir(site.path("data/.tidings/restoring")).unwrap();
    let serve = "serve --mark 127.0.0.1:0 --http 127.0.0.1:0 --admin 127.0.0.1:0";
    assert!(site.run(1, serve).contains("interrupted"));
    assert!(site.run(1, "backup b.tar").contains("interrupted"));
    restore(0, "--force");
    site.start(&[]);
}
