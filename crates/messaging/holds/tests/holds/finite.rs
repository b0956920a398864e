//! The rules of finite streams, on a log with a simulated clock.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use broker::Broker;
use bytes::Bytes;
use holds::finite::{
    End, Framing, Key, Limits, Next, Part, Publication, Reader, Reconnect, Start, State, Streams,
    Timeouts,
};
use holds::{Channel, Event, Meta};
use proptest::prelude::*;
use quota::Account;
use source::{Code, Since};
use wire::Cursor;

use crate::log::{Log, now};

const TIMEOUTS: Timeouts = Timeouts {
    idle_ms: 10_000,
    keep_ms: 5_000,
};

/// More than the log may hold before a stream is copied.
const FILLER_BYTES: usize = 17 << 20;

struct Node {
    log: Arc<Log>,
    streams: Streams,
}

impl Node {
    fn new(limits: Limits) -> Self {
        Self::on(Log::default(), limits, true)
    }

    fn on(log: Log, limits: Limits, is_clustered: bool) -> Self {
        let log = Arc::new(log);
        let streams = now(Streams::start(log.clone(), limits, is_clustered)).unwrap();
        Self { log, streams }
    }

    fn late_node(&self) -> Self {
        Self::on(self.log.retained(), Limits::default(), true)
    }

    fn create(&self, name: &str) -> Result<(), Code> {
        now(self
            .streams
            .create(&channel(name), TIMEOUTS, Account::Server))
        .map_err(|fault| fault.code)
    }

    /// Returns how many parts were new. See [`publication`].
    fn publish(&self, name: &str, words: &str) -> Result<usize, Code> {
        let published = now(self.streams.publish(&channel(name), publication(words)));
        let cursors = published.map_err(|fault| fault.code)?;
        Ok(cursors.iter().flatten().count())
    }

    /// Advances the clock, and runs one round of maintenance.
    fn advance(&self, ms: i64) {
        *self.log.now_ms.lock().unwrap() += ms;
        let time = self.log.time();
        let elapsed = Duration::from_millis(time.as_millisecond() as u64);
        let _ = now(self.streams.maintain(elapsed, time));
    }

    /// Writes a large entry that no stream needs: an empty publication to `x`, and padding.
    fn fill_log(&self) {
        let mut filler = vec![0; FILLER_BYTES];
        filler[..5].copy_from_slice(&[1, 0, 1, b'x', 1]);
        drop(self.log.publish(filler.into(), None));
    }

    fn reader(&self, name: &str, last: Option<&Cursor>) -> Reader {
        let start = last.map_or(Start::Beginning, Start::After);
        self.open(name, start, Framing::WithIds).unwrap()
    }

    fn open(&self, name: &str, start: Start<'_>, framing: Framing) -> Option<Reader> {
        self.streams
            .read(&channel(name), start, framing, Meta::new())
    }

    fn claim(&self, name: &str, reconnect: Option<Reconnect>) -> Result<Key, Code> {
        let name = channel(name);
        let claimed = self
            .streams
            .create_proxied(&name, TIMEOUTS, Account::Server, reconnect);
        now(claimed).map_err(|fault| fault.code)
    }

    fn publish_blocks(&self, name: &str, producer: Option<Key>, blocks: &[&str]) {
        let publication = Publication {
            producer,
            parts: Vec::from_iter(blocks.iter().map(|block| block.to_string().into())),
            ..Publication::default()
        };
        now(self.streams.publish(&channel(name), publication)).unwrap();
    }

    fn read(&self, name: &str) -> String {
        read(&mut self.reader(name, None))
    }

    fn state(&self, name: &str) -> Option<State> {
        self.streams
            .status(&channel(name))
            .map(|status| status.state)
    }

    fn contents(&self) -> Vec<(Channel, Cursor, String)> {
        let mut streams = self.streams.list();
        streams.sort_by(|left, right| left.0.cmp(&right.0));
        let streams = streams.into_iter();
        streams
            .map(|(name, status)| (name.clone(), status.cursor, self.read(name.as_str())))
            .collect()
    }
}

fn channel(name: &str) -> Channel {
    Channel::new(name).unwrap()
}

/// Each word is `@PRODUCER`, `#KEY`, or a part: `DATA`, `ID=DATA`, and `.` to close or `!` to fail.
fn publication(words: &str) -> Publication {
    let mut publication = Publication::default();
    for word in words.split(' ').filter(|word| !word.is_empty()) {
        match word.split_at(1) {
            ("@", producer) => publication.producer = Some(Key::of(producer)),
            ("#", key) => publication.key = Some(Key::of(key)),
            _ => publication.parts.push(part(word)),
        }
    }
    publication
}

fn part(word: &str) -> Part {
    let (word, end) = match word.split_at(word.len() - 1) {
        (rest, ".") => (rest, Some(End::Close)),
        (rest, "!") => (rest, Some(End::Fail)),
        _ => (word, None),
    };
    let (id, data) = word.split_once('=').unwrap_or(("", word));
    let event = (!data.is_empty()).then(|| Event::new(None, data).unwrap());
    Part::new((!id.is_empty()).then(|| Key::of(id)), event.as_ref(), end)
}

/// The data that `reader` has now, followed by `.` for a close or `!` for an abort.
fn read(reader: &mut Reader) -> String {
    let (text, end) = read_text(reader);
    let data = text.lines().filter_map(|line| line.strip_prefix("data: "));
    data.chain([end]).collect()
}

fn read_text(reader: &mut Reader) -> (String, &'static str) {
    let mut bytes = Vec::new();
    let end = loop {
        match reader.poll_next(&Context::from_waker(Waker::noop())) {
            Poll::Ready(Next::Data(piece)) => bytes.extend(piece),
            Poll::Ready(Next::Close) => break ".",
            Poll::Ready(Next::Abort) => break "!",
            Poll::Pending => break "",
        }
    };
    (String::from_utf8(bytes).unwrap(), end)
}

/// Publishes each step to a new stream. `expected` has the result of each, and then the content.
#[track_caller]
fn check(steps: &[&str], expected: &str) {
    let node = Node::new(Limits {
        finite_stream_bytes: 1000,
        ..Limits::default()
    });
    let mut results = Vec::new();
    for words in steps {
        node.create("s").unwrap();
        results.push(match node.publish("s", words) {
            Ok(count) => count.to_string(),
            Err(code) => code.as_str().to_owned(),
        });
    }
    assert_eq!(
        format!("{}: {}", results.join(" "), node.read("s")),
        expected
    );
    assert_eq!(node.late_node().contents(), node.contents());
}

#[test]
fn a_retry_has_no_effect() {
    check(&["1=a", "1=x 2=b 2=x"], "1 1: ab");
    check(&["#k a b", "#k a b", "#l a"], "2 0 1: aba");
    check(&["1=a", "1=a."], "1 1: a.");
    check(&["a b.", "a b.", "."], "2 0 0: ab.");
}

#[test]
fn nothing_follows_the_end() {
    check(&[".", "a", ""], "1 stream-closed stream-closed: .");
    check(&["a.", "b.", "!"], "1 stream-closed stream-closed: a.");
    check(&["a!", ".", "!"], "1 stream-closed 0: a!");
}

#[test]
fn others_than_the_producer_can_only_cancel() {
    check(&["a", "@p", "b", "@p c"], "1 0 stream-taken 1: ac");
    check(&["@p a", "@q b", "@q !"], "1 stream-taken stream-taken: a");
    check(&["@p a", "z.", "@p b"], "1 1 stream-closed: az.");
}

#[test]
fn a_publication_that_is_too_large_leaves_no_trace() {
    let large = format!("@p 2=b 3={}", "x".repeat(1000));
    check(&["1=a", &large, "2=b", "."], "1 too-large 1 1: ab.");
}

#[test]
fn a_reader_continues_only_after_an_id_of_its_own_stream() {
    let node = Node::new(Limits::default());
    for name in ["s", "other"] {
        node.create(name).unwrap();
        node.publish(name, "a b").unwrap();
    }
    let last = node.streams.status(&channel("s")).unwrap().cursor;
    node.publish("s", "c.").unwrap();
    assert_eq!(read(&mut node.reader("s", Some(&last))), "c.");
    assert!(
        node.open("other", Start::After(&last), Framing::WithIds)
            .is_none()
    );
}

#[test]
fn a_reader_gets_the_producers_bytes_or_the_events_with_ids() {
    let node = Node::new(Limits::default());
    node.create("s").unwrap();
    let long = format!("data: {}", "é".repeat(100_000));
    let second = format!("{long}\n\n");
    let blocks = [
        ": hi\n",
        "\n",
        "id: 7\r\ndata: a\r\n\r\n",
        &second,
        ": end\n",
    ];
    node.publish_blocks("s", None, &blocks);
    let text = |start, framing| read_text(&mut node.open("s", start, framing).unwrap()).0;
    assert_eq!(text(Start::Beginning, Framing::Unchanged), blocks.concat());
    let rest = text(Start::AfterBackendId("7"), Framing::Unchanged);
    assert_eq!(rest, blocks[3..].concat());
    let last = node.streams.status(&channel("s")).unwrap().cursor;
    let epoch = &last.epoch;
    assert_eq!(
        text(Start::Beginning, Framing::WithIds),
        format!("id: {epoch}-1\nid: 7\r\ndata: a\nid: {epoch}-1\n\nid: {epoch}-2\n{long}\n\n")
    );
    let at_end = node.reader("s", Some(&last)).state_at_end();
    assert_eq!(at_end, Some(State::Open));
}

#[test]
fn only_the_first_reader_reconnects_and_only_until_it_is_disconnected() {
    let node = Node::new(Limits::default());
    let request = Key::of("GET /ask");
    let labels = Meta::from([("user".into(), "1".into())]);
    let reconnect = Reconnect {
        request: Some(request),
        headers: Vec::new(),
        labels: labels.clone(),
    };
    let producer = node.claim("s", Some(reconnect)).unwrap();
    node.publish_blocks("s", Some(producer), &["data: a\n\n"]);
    let last_id = |start| {
        let (text, _) = read_text(&mut node.open("s", start, Framing::WithIds).unwrap());
        let id = text
            .lines()
            .find_map(|line| line.strip_prefix("id: "))
            .unwrap();
        Since::parse(id).cursor().unwrap().clone()
    };
    let secret = last_id(Start::FirstReader);
    let public = last_id(Start::Beginning);
    node.fill_log();
    node.advance(0);
    let late = node.late_node();
    assert!(late.streams.reconnect(&secret, request).is_some());
    assert!(late.streams.reconnect(&public, request).is_none());
    assert!(late.streams.reconnect(&secret, Key::of("GET /")).is_none());
    now(late.streams.disconnect(&channel("s"), labels, None)).unwrap();
    assert!(late.streams.reconnect(&secret, request).is_none());
}

#[test]
fn a_response_learns_that_its_stream_was_cancelled_before_it_began() {
    let node = Node::new(Limits::default());
    for (words, expected) in [
        (".", Code::StreamClosed),
        ("stopped.", Code::StreamClosed),
        ("!", Code::StreamTaken),
        ("a b.", Code::StreamTaken),
        ("@p .", Code::StreamTaken),
    ] {
        let name = format!("s{}", node.streams.list().len());
        node.create(&name).unwrap();
        node.publish(&name, words).unwrap();
        assert_eq!(node.claim(&name, None), Err(expected), "{words}");
    }
}

#[test]
fn a_publication_for_an_expired_stream_does_not_touch_a_later_one() {
    let node = Node::new(Limits::default());
    node.create("s").unwrap();
    let old = node.streams.status(&channel("s")).unwrap().cursor.epoch;
    for ms in [0, 10_000, 5_000] {
        node.advance(ms);
    }
    node.create("s").unwrap();
    for words in ["@p late", "@p .", "!"] {
        let late = Publication {
            stream: Some(old.to_string()),
            ..publication(words)
        };
        let refused = now(node.streams.publish(&channel("s"), late));
        assert_eq!(refused.unwrap_err().code, Code::NotFinite);
    }
    assert_eq!(node.publish("s", "@q a"), Ok(1));
}

#[test]
fn a_silent_stream_fails_and_an_ended_one_expires() {
    let node = Node::new(Limits::default());
    node.create("s").unwrap();
    for words in ["a", ""] {
        node.publish("s", words).unwrap();
        node.advance(0);
        node.advance(9_999);
        assert_eq!(node.state("s"), Some(State::Open));
    }
    node.advance(1);
    let mut slow_reader = node.reader("s", None);
    node.advance(4_999);
    assert_eq!(node.state("s"), Some(State::Failed));
    node.advance(1);
    assert_eq!(node.publish("s", "b"), Err(Code::NotFinite));
    assert_eq!(read(&mut slow_reader), "a!");
    assert_eq!(node.streams.stats().bytes, 0);
    assert_eq!(*node.log.floor.lock().unwrap(), 5);
}

#[test]
fn a_failure_that_was_overtaken_by_a_publication_has_no_effect() {
    let node = Node::new(Limits::default());
    node.create("s").unwrap();
    let mut reader = node.reader("s", None);
    node.advance(0);
    *node.log.delayed.lock().unwrap() = Some(Vec::new());
    node.advance(10_000);
    assert_eq!(
        read(&mut reader),
        "!",
        "it would wait for as long as the log is unavailable"
    );
    let [failure] = node
        .log
        .delayed
        .lock()
        .unwrap()
        .take()
        .unwrap()
        .try_into()
        .unwrap();
    node.publish("s", "a").unwrap();
    drop(node.log.publish(failure, None));
    assert_eq!(node.read("s"), "a");
}

#[test]
fn open_streams_can_finish_when_new_ones_are_refused() {
    let node = Node::new(Limits {
        finite_streams: 2,
        finite_bytes: 100_000,
        ..Limits::default()
    });
    let text = "x".repeat(20_000);
    node.create("s").unwrap();
    for _ in 0..4 {
        node.publish("s", &text).unwrap();
    }
    assert_eq!(node.create("t"), Err(Code::Busy));
    assert_eq!(node.publish("s", &text), Err(Code::Busy));
    assert_eq!(node.publish("s", "end."), Ok(1));
    node.advance(5_000);
    let created = ["t", "u", "v", "t"].map(|name| node.create(name));
    assert_eq!(created, [Ok(()), Ok(()), Err(Code::Busy), Ok(())]);
    let stats = node.streams.stats();
    assert_eq!((stats.refused_streams, stats.refused_bytes), (1, 2));
}

#[test]
fn a_stream_that_is_kept_long_does_not_hold_back_the_log() {
    let node = Node::new(Limits::default());
    node.create("s").unwrap();
    node.publish("s", "@p 1=a").unwrap();
    node.fill_log();
    node.advance(0);
    assert_eq!(*node.log.floor.lock().unwrap(), 3);
    let late = node.late_node();
    assert_eq!(late.publish("s", "@q x"), Err(Code::StreamTaken));
    assert_eq!(late.publish("s", "@p 1=a 2=b"), Ok(1));
    assert_eq!(late.read("s"), "ab");
}

#[test]
fn a_full_log_is_freed_although_no_expiry_can_be_written() {
    for last in [".", "a"] {
        let log = Log {
            capacity: Some(2),
            ..Log::default()
        };
        let node = Node::on(log, Limits::default(), true);
        node.create("s").unwrap();
        node.publish("s", last).unwrap();
        node.advance(0);
        node.advance(4_999);
        assert_eq!(node.create("t"), Err(Code::StorageFull));
        node.advance(10_001);
        assert_eq!(node.create("t"), Ok(()));
    }
}

#[test]
fn only_a_single_server_knows_at_its_start_that_its_proxy_has_died() {
    let node = Node::new(Limits::default());
    node.create("api").unwrap();
    node.create("proxied").unwrap();
    node.claim("proxied", None).unwrap();
    assert_eq!(node.claim("proxied", None), Err(Code::StreamTaken));
    for (is_clustered, expected) in [(true, State::Open), (false, State::Failed)] {
        let restarted = Node::on(node.log.retained(), Limits::default(), is_clustered);
        assert_eq!(restarted.state("proxied"), Some(expected));
        assert_eq!(restarted.state("api"), Some(State::Open));
    }
}

#[test]
fn a_retried_disconnect_spares_the_readers_that_came_since() {
    let node = Node::new(Limits::default());
    node.create("s").unwrap();
    let labels = |user: &str| Meta::from([("user".into(), user.into())]);
    let open = |user| {
        node.streams
            .read(
                &channel("s"),
                Start::Beginning,
                Framing::Unchanged,
                labels(user),
            )
            .unwrap()
    };
    let key = Some(Key::of("k"));
    let disconnect = || now(node.streams.disconnect(&channel("s"), labels("1"), key)).unwrap();
    let mut readers = vec![open("1"), open("2")];
    disconnect();
    readers.push(open("1"));
    disconnect();
    node.publish("s", "a").unwrap();
    assert_eq!(
        Vec::from_iter(readers.iter_mut().map(read)),
        ["!", "a", "a"]
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    /// Delayed entries stand for those of other nodes, which decided on an older state.
    #[test]
    fn a_node_that_starts_from_the_retained_log_has_the_same_streams(
        steps in prop::collection::vec((0..20u8, "[ab]", prop::bool::weighted(0.3)), 60),
    ) {
        let node = Node::new(Limits::default());
        let mut delayed = Vec::new();
        for (index, (action, name, is_delayed)) in steps.into_iter().enumerate() {
            *node.log.delayed.lock().unwrap() = is_delayed.then(Vec::new);
            match action {
                0..4 => _ = node.create(&name),
                4..9 => _ = node.publish(&name, &format!("{}={index}", index % 7)),
                9 => _ = node.publish(&name, "."),
                10..16 => node.advance(2_000),
                16 if !is_delayed => node.fill_log(),
                _ => {}
            }
            delayed.extend(node.log.delayed.lock().unwrap().take().unwrap_or_default());
            if action > 16 && !delayed.is_empty() {
                drop(node.log.publish(delayed.remove(index % delayed.len()), None));
            }
            if index % 10 == 9 {
                prop_assert_eq!(node.late_node().contents(), node.contents());
            }
        }
    }
}

/// Each line of the fixture is one entry, in base64.
#[test]
fn stored_entries_decode_and_an_unknown_version_aborts_the_readers() {
    check_fixture(include_str!("finite-v1.txt"));
    check_fixture(include_str!("finite-v2.txt"));
}

fn check_fixture(fixture: &str) {
    let node = Node::new(Limits::default());
    for line in fixture.lines() {
        drop(
            node.log
                .publish(BASE64_STANDARD.decode(line).unwrap().into(), None),
        );
    }
    let contents = node.contents();
    let contents = contents
        .iter()
        .map(|(name, _, data)| format!("{name}:{data}"));
    assert_eq!(
        Vec::from_iter(contents),
        ["closed:aé.", "copied:a", "failed:!", "open:a"]
    );
    for name in ["copied", "open"] {
        assert_eq!(node.publish(name, "@p 1=a"), Ok(0));
        assert_eq!(node.publish(name, "@q b"), Err(Code::StreamTaken));
    }
    let copied = node.open("copied", Start::Beginning, Framing::Unchanged);
    assert_eq!(read_text(&mut copied.unwrap()).0, "data: a\n\n");
    let mut reader = node.reader("open", None);
    drop(node.log.publish(Bytes::from_static(&[3]), None));
    assert_eq!(read(&mut reader), "!");
}
