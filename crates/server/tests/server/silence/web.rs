//! The web faces: documents and a channel, over every way in, while the server is killed and sent
//! away and some clients drop their connection again and again.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};

use serde_json::Value;
use testkit::process::{ServerProcess, ask, wait_for};
use testkit::silence::{Checker, Fact, Watcher};
use wire::{Cursor, GapReason};

const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");

const CONFIG: &str = r#"
[limits.web]
closing_window_max_ms = 200
rate_per_second = 0

[channels.room]
params = { id = "int" }
policy = "true"
events = ["message"]
history = 10000
"#;

const ROOM: &str = "channel:room?id=1";
const DOCUMENT: &str = "/a.md";

/// A client that drops its connection does so after so many things it was told.
const TOLD_BEFORE_CUT: usize = 7;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Face {
    Lines,
    Socket,
    Sse,
}

/// An open stream or socket.
struct Link {
    face: Face,
    reader: BufReader<TcpStream>,
}

impl Link {
    fn open(addr: SocketAddr, face: Face, scope: &str, since: Option<&Cursor>) -> io::Result<Self> {
        let mut stream = TcpStream::connect(addr)?;
        let escaped = scope.replace('?', "%3F").replace('=', "%3D");
        let from = since.map_or_else(String::new, |since| format!("&since={since}"));
        let (target, fields) = match face {
            Face::Lines => (
                format!("watch?scope={escaped}{from}"),
                "accept: application/x-ndjson",
            ),
            Face::Sse => (
                format!("watch?scope={escaped}{from}"),
                "accept: text/event-stream",
            ),
            Face::Socket => (
                "socket".to_owned(),
                "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n\
                 sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==",
            ),
        };
        write!(
            stream,
            "GET /v1/{target} HTTP/1.1\r\nhost: localhost\r\n{fields}\r\n\r\n"
        )?;
        let mut link = Self {
            face,
            reader: BufReader::new(stream),
        };
        let status = link.line()?;
        if !status.contains(" 101 ") && !status.contains(" 200 ") {
            return Err(io::Error::other(status));
        }
        while link.line()? != "\r\n" {}
        if face == Face::Socket {
            link.say(r#"{"t":"hello","v":1}"#)?;
            let since = since.map_or_else(String::new, |since| format!(r#","since":"{since}""#));
            link.say(&format!(
                r#"{{"t":"subscribe","id":"1","scope":"{scope}"{since}}}"#
            ))?;
        }
        Ok(link)
    }

    /// Sends a short text, masked with zeros.
    fn say(&mut self, text: &str) -> io::Result<()> {
        let len = u8::try_from(text.len()).expect("a short text");
        assert!(len < 126, "its length fits the second byte");
        let head = [0x81, 0x80 | len, 0, 0, 0, 0];
        self.reader
            .get_mut()
            .write_all(&[&head, text.as_bytes()].concat())
    }

    fn line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        match self.reader.read_line(&mut line)? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(line),
        }
    }

    /// The next object that the server says.
    fn next(&mut self) -> io::Result<Value> {
        let text = match self.face {
            Face::Lines => self.line()?,
            Face::Sse => loop {
                if let Some(data) = self.line()?.strip_prefix("data: ") {
                    break data.to_owned();
                }
            },
            Face::Socket => self.frame()?,
        };
        serde_json::from_str(&text).map_err(io::Error::other)
    }

    /// The next text of a socket.
    fn frame(&mut self) -> io::Result<String> {
        loop {
            let mut head = [0; 2];
            self.reader.read_exact(&mut head)?;
            let len = match head[1] {
                126 => {
                    let mut len = [0; 2];
                    self.reader.read_exact(&mut len)?;
                    usize::from(u16::from_be_bytes(len))
                }
                len => usize::from(len),
            };
            let mut payload = vec![0; len];
            self.reader.read_exact(&mut payload)?;
            if head[0] == 0x81 {
                return String::from_utf8(payload).map_err(io::Error::other);
            }
        }
    }
}

/// A client that always comes back, from where it stood.
struct Follower {
    /// What it is told of.
    name: &'static str,
    watcher: Watcher,
    thread: JoinHandle<()>,
}

impl Follower {
    fn begin(
        addr: SocketAddr,
        checker: &Checker,
        (face, scope, is_cut): (Face, &'static str, bool),
        over: &Arc<AtomicBool>,
    ) -> Self {
        let name = if scope == ROOM { ROOM } else { DOCUMENT };
        let label = format!("{face:?} {scope}, cut: {is_cut}");
        let watcher = checker.watcher(label, move |written| written == name);
        let (reports, over) = (watcher.clone(), Arc::clone(over));
        let thread = thread::spawn(move || {
            let mut last = None;
            let told_max = if is_cut { TOLD_BEFORE_CUT } else { usize::MAX };
            while !over.load(Ordering::Relaxed) {
                let mut link = None;
                wait_for("the server to be back", || {
                    link = Link::open(addr, face, scope, last.as_ref()).ok();
                    link.is_some() || over.load(Ordering::Relaxed)
                });
                if let Some(link) = link {
                    follow(link, &reports, &mut last, told_max);
                }
            }
        });
        Self {
            name,
            watcher,
            thread,
        }
    }
}

/// Reports what a link tells, until it ends or has told enough.
fn follow(mut link: Link, watcher: &Watcher, last: &mut Option<Cursor>, told_max: usize) {
    if let Some(cursor) = &last {
        watcher.acknowledged(cursor.clone());
    }
    let mut told = 0;
    while told < told_max {
        let Ok(said) = link.next() else {
            return;
        };
        for list in ["changes", "events"] {
            for change in said[list].as_array().into_iter().flatten() {
                report(change, watcher);
                told += 1;
            }
        }
        if said.get("op").is_some() || said.get("event").is_some() {
            report(&said, watcher);
            told += 1;
        }
        let cursor = said["cursor"]
            .as_str()
            .map(|text| text.parse::<Cursor>().unwrap());
        // An acknowledgement may be ahead of what is still to come.
        let Some(cursor) = cursor.filter(|_| said["t"] != "ack" || last.is_none()) else {
            continue;
        };
        if said["t"] == "gap" {
            watcher.gap(cursor.clone(), reason(&said));
        } else if last.is_none() {
            watcher.acknowledged(cursor.clone());
        }
        *last = Some(cursor);
    }
}

/// One change, event or gap.
fn report(said: &Value, watcher: &Watcher) {
    let Some(cursor) = said["cursor"]
        .as_str()
        .map(|text| text.parse::<Cursor>().unwrap())
    else {
        return;
    };
    match said["op"].as_str() {
        Some("beat" | "closing") => {}
        Some("gap") => watcher.gap(cursor, reason(said)),
        Some(op) => {
            let version = said["version"].as_u64().unwrap();
            watcher.change(
                cursor,
                Fact::new(said["name"].as_str().unwrap(), version, op),
            );
        }
        None => {
            let number = said["data"].as_u64().unwrap();
            watcher.change(cursor, Fact::new(ROOM, number, "message"));
        }
    }
}

fn reason(said: &Value) -> GapReason {
    GapReason::parse(said["reason"].as_str().unwrap()).unwrap()
}

/// Writes one version, or publishes one event, and reports how that went.
fn write(addr: SocketAddr, checker: &Checker, name: &str, number: u64) -> Option<Fact> {
    let begun = checker.begin(name);
    let (method, target, body) = match name {
        ROOM => {
            let event = format!(r#"{{"event":"message","data":{number}}}"#);
            ("POST", "/v1/channels/room?id=1".to_owned(), event)
        }
        path => ("PUT", format!("/v1/documents{path}"), format!("# {number}")),
    };
    let Ok((200 | 201, answer)) = ask(addr, method, &target, "", &body) else {
        begun.unknown();
        return None;
    };
    let answer: Value = serde_json::from_str(&answer).unwrap();
    let (version, op) = match name {
        ROOM => (number, "message"),
        _ => (answer["version"].as_u64().unwrap(), "publish"),
    };
    begun.acknowledged(version, op);
    Some(Fact::new(name, version, op))
}

/// A follower for every way in, of the document and of the channel, cut or not.
fn everybody(addr: SocketAddr, checker: &Checker, over: &Arc<AtomicBool>) -> Vec<Follower> {
    let mut followers = Vec::new();
    for face in [Face::Lines, Face::Socket, Face::Sse] {
        for scope in ["/", ROOM] {
            for is_cut in [false, true] {
                followers.push(Follower::begin(addr, checker, (face, scope, is_cut), over));
            }
        }
    }
    followers
}

// P3, P5, P13
#[test]
fn every_way_in_tells_every_miss_over_kills_drains_and_cuts() {
    let dir = tempfile::tempdir().unwrap();
    let config = dir.path().join("tidings.toml");
    std::fs::write(&config, CONFIG).unwrap();
    let flags = ["--dev", "--config", config.to_str().unwrap()];
    let mut server = ServerProcess::start(TIDINGS, &dir.path().join("data"), &flags);
    let (addr, checker) = (server.http(), Checker::new());
    let over = Arc::new(AtomicBool::new(false));
    let followers = everybody(addr, &checker, &over);
    let stop = Arc::new(AtomicBool::new(false));
    let written = Arc::new(AtomicU64::new(0));
    let writers = [DOCUMENT, ROOM].map(|name| {
        let (checker, stop, written) = (checker.clone(), stop.clone(), written.clone());
        thread::spawn(move || {
            let mut number = 0;
            while !stop.load(Ordering::Relaxed) {
                number += 1;
                match write(addr, &checker, name, number) {
                    Some(_) => _ = written.fetch_add(1, Ordering::Relaxed),
                    None => wait_for("the server to be back", || TcpStream::connect(addr).is_ok()),
                }
            }
            number
        })
    });
    for round in 0..6 {
        let wanted = written.load(Ordering::Relaxed) + 60;
        wait_for("writes to be acknowledged", || {
            written.load(Ordering::Relaxed) >= wanted
        });
        if round % 2 == 0 {
            server.kill();
        } else {
            assert!(server.stop().success(), "{}", server.log());
        }
        server.restart();
    }
    stop.store(true, Ordering::Relaxed);
    let numbers = writers.map(|writer| writer.join().unwrap());
    let since = checker.now();
    for (name, number) in [DOCUMENT, ROOM].into_iter().zip(numbers) {
        let last = write(addr, &checker, name, number + 1).expect("the server is there");
        for follower in followers.iter().filter(|it| it.name == name) {
            wait_for("the last write to be told", || {
                follower.watcher.has_settled(&last, since)
            });
        }
    }
    over.store(true, Ordering::Relaxed);
    server.kill();
    for follower in followers {
        follower.thread.join().unwrap();
    }
    let report = checker.verify().unwrap();
    assert!(report.owed > 1_000, "{report:?}");
    assert!(report.gaps.is_empty(), "{report:?}");
}
