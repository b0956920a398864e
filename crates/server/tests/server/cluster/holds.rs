//! Streams, long polls and WebSockets that are held on different nodes.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use serde_json::{Value, json};
use testkit::process::{ServerProcess, ask, free_tcp_port, wait_for};
use testkit::server_log::NATS_OUTAGE;
use testkit::tcp::Link;

use super::Cluster;

const UPGRADE: &str = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
                       Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n";

/// Starts a backend that holds each request on the channel `news`, as its path says.
pub(crate) fn start_backend() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            let lines = BufReader::new(&socket).lines().map_while(Result::ok);
            let request: String = lines.take_while(|line| !line.is_empty()).collect();
            let hold = match request.split([' ', '?']).nth(1) {
                Some("/poll") => "Grip-Hold: response\r\nGrip-Channel: news",
                Some("/socket") => "M0-Hold: websocket\r\nM0-Channel: news",
                Some("/filtered") => "Grip-Hold: stream\r\nGrip-Channel: news; filter=skip-self",
                _ => "M0-Hold: stream\r\nM0-Channel: news",
            };
            let end = "Content-Type: text/event-stream\r\nConnection: close\r\n\
                       Content-Length: 0\r\n\r\n";
            let _ = write!(socket, "HTTP/1.1 200 OK\r\n{hold}\r\n{end}");
        }
    });
    address
}

fn cluster(settings: &str) -> Cluster {
    let address = start_backend();
    Cluster::new(&format!("[proxy]\nto = [\"http://{address}\"]\n{settings}"))
}

struct Node {
    process: ServerProcess,
    proxy: SocketAddr,
    grip: SocketAddr,
}

impl Node {
    fn start(cluster: &Cluster, name: &str, variables: &[(&str, &str)]) -> Self {
        let (proxy, grip) = (free_tcp_port(), free_tcp_port());
        let addresses = [proxy, grip].map(|it| it.to_string());
        let own = [
            ("TIDINGS_PROXY_LISTEN", &*addresses[0]),
            ("TIDINGS_HOLDS_PUBLISH_LISTEN", &*addresses[1]),
        ];
        let process = cluster.node_with(name, &["--dev"], &[&own, variables].concat());
        Self {
            process,
            proxy,
            grip,
        }
    }

    fn api(&self, method: &str, query: &str, body: &str) -> (u16, Value) {
        let path = format!("/v1/holds/news{query}");
        let (status, body) = self.process.web(method, &path, "", body).unwrap();
        (status, serde_json::from_str(&body).unwrap())
    }

    /// Publishes an event, and returns its cursor.
    fn publish(&self, data: &str) -> String {
        let (_, body) = self.api("POST", "", &json!({ "data": data }).to_string());
        body["id"].as_str().unwrap().to_owned()
    }

    /// Publishes a GRIP item whose data is `item-ID`, and returns its result.
    fn publish_item(&self, id: &str, prev: &str) -> Value {
        let event = json!({ "data": format!("item-{id}") });
        let items =
            json!({"items": [{"channel": "news", "id": id, "prev-id": prev, "event": event}]});
        let accept = "accept: application/json\r\n";
        let (_, body) = ask(self.grip, "POST", "/publish/", accept, &items.to_string()).unwrap();
        serde_json::from_str::<Value>(&body).unwrap()["items"][0].take()
    }

    fn hold(&self, path: &str, headers: &str) -> Client {
        Client::get(self.proxy, path, headers)
    }

    fn wait_for_receivers(&self, count: usize) {
        wait_for("the holds", || {
            self.api("GET", "", "").1["receivers"] == count
        });
    }

    fn is_listening(&self) -> bool {
        let (_, metrics) = self.process.admin_get("/metrics").unwrap();
        metrics.contains("\ntidings_holds_notify_listening 1")
    }
}

pub(crate) struct Client(TcpStream);

impl Client {
    pub(crate) fn get(address: SocketAddr, path: &str, headers: &str) -> Self {
        let mut socket = TcpStream::connect(address).unwrap();
        socket
            .set_read_timeout(Some(Duration::from_secs(60)))
            .unwrap();
        write!(
            socket,
            "GET {path} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n"
        )
        .unwrap();
        Self(socket)
    }

    /// Reads up to and including `end`.
    pub(crate) fn until(&mut self, end: &str) -> String {
        let (mut bytes, mut byte) = (Vec::new(), [0]);
        while !bytes.ends_with(end.as_bytes()) {
            let read = self.0.read_exact(&mut byte);
            let text = String::from_utf8_lossy(&bytes);
            assert!(read.is_ok(), "{read:?} before {end:?}, after {text:?}");
            bytes.extend(byte);
        }
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// The data and gaps of the events up to the one with `data`.
    pub(crate) fn events(&mut self, data: &str) -> Vec<String> {
        let text = self.until(&format!("data: {data}\n"));
        let value = |line: &str| match line.split_once(": ")? {
            ("event", "m0-gap") => Some("gap".to_owned()),
            ("data", data) if !data.starts_with('{') => Some(data.to_owned()),
            _ => None,
        };
        text.lines().filter_map(value).collect()
    }

    fn until_closed(&mut self) -> String {
        let mut bytes = Vec::new();
        self.0.read_to_end(&mut bytes).unwrap();
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

#[test]
fn every_kind_of_hold_receives_resumes_and_ends_on_any_node() {
    testkit::needs!("nats");
    let cluster = cluster("");
    let [a, b] = ["a", "b"].map(|name| Node::start(&cluster, name, &[]));
    let reach = || a.api("POST", "?must_reach=true", r#"{"data":"first"}"#);
    assert_eq!(reach().0, 409);
    let (mut stream, mut poll) = (b.hold("/", ""), b.hold("/poll", ""));
    let (mut socket, mut filtered) = (b.hold("/socket", UPGRADE), b.hold("/filtered", ""));
    b.wait_for_receivers(4);
    let mut published = Value::Null;
    wait_for("the other node's holds to count", || {
        published = reach().1;
        published["id"].is_string()
    });
    let first = published["id"].as_str().unwrap();
    assert!(
        poll.until("first")
            .contains(&format!("tidings-cursor: {first}"))
    );
    socket.until("first");
    filtered.until("first");
    let second = b.publish("second");
    assert_eq!(stream.events("second"), ["first", "second"]);

    let empty = Node::start(&cluster, "empty", &[]);
    let mut resumed = empty.hold("/", &format!("Last-Event-ID: {first}\r\n"));
    assert_eq!(resumed.events("second"), ["second"]);
    let polled = empty
        .hold(&format!("/poll?since={first}"), "")
        .until("second");
    assert!(polled.contains(&second), "{polled}");

    assert_eq!(a.api("DELETE", "", "").0, 200);
    socket.until("ended");
    for client in [&mut stream, &mut filtered, &mut resumed] {
        assert!(!client.until_closed().contains("gap"));
    }
}

#[test]
fn ids_and_predecessors_count_across_nodes_and_survive_the_publishers_node() {
    testkit::needs!("nats");
    let cluster = cluster("");
    let [mut a, b] = ["a", "b"].map(|name| Node::start(&cluster, name, &[]));
    let mut stream = b.hold("/", "");
    b.wait_for_receivers(1);
    assert!(a.publish_item("1", "")["id"].is_string());
    assert_eq!(b.publish_item("1", ""), json!({ "repeated": true }));
    assert_eq!(b.publish_item("3", "2"), json!({ "waiting": true }));
    a.publish_item("2", "1");
    assert_eq!(a.publish_item("5", "4"), json!({ "waiting": true }));
    a.process.kill();
    let expected = ["item-1", "item-2", "item-3", "gap", "item-5"];
    assert_eq!(stream.events("item-5"), expected);
}

#[test]
fn a_notification_is_published_once_and_a_new_listener_is_a_gap() {
    testkit::needs!("nats", "postgres");
    let postgres = testkit::postgres::Cluster::start();
    let cluster = cluster(&format!("[holds]\nnotify_url = {:?}\n", postgres.url()));
    let notify = |data: &str| {
        postgres.sql(&format!(
            r#"notify tidings, '{{"channel":"news","data":"{data}"}}'"#
        ));
    };
    let a = Node::start(&cluster, "a", &[]);
    wait_for("the first node to listen", || a.is_listening());
    let b = Node::start(&cluster, "b", &[]);
    wait_for("the standby to be ready", || {
        b.process.admin_get("/readyz/notify").unwrap().0 == 200
    });
    let mut stream = b.hold("/", "");
    b.wait_for_receivers(1);
    notify("one");
    notify("two");
    assert_eq!(stream.events("two"), ["one", "two"]);

    a.process.expect_warnings(NATS_OUTAGE);
    a.process.expect_warnings(&["Postgres LISTEN"]);
    a.process.signal("STOP");
    wait_for("the standby to take over", || b.is_listening());
    stream.until("event: m0-gap\n");
    notify("three");
    a.process.signal("CONT");
    wait_for("the first node to step down", || !a.is_listening());
    a.publish("four");
    notify("five");
    let mut events = stream.events("five");
    events.sort();
    // The second gap follows whatever the old listener had queued.
    assert_eq!(events, ["five", "four", "gap", "three"]);
}

#[test]
fn a_node_that_is_cut_off_ends_its_holds_and_resumes_them_afterwards() {
    testkit::needs!("nats");
    let cluster = cluster("[limits.web]\nheartbeat_ms = 200\n");
    let link = Link::to(cluster.nats.addresses()[0]);
    let url = format!("nats://{}", link.address());
    let a = Node::start(&cluster, "a", &[]);
    let b = Node::start(&cluster, "b", &[("TIDINGS_BUS_URL", &url)]);
    let before = a.publish("before");
    let (mut stream, mut poll) = (b.hold("/", ""), b.hold("/poll", ""));
    let (mut socket, mut filtered) = (b.hold("/socket", UPGRADE), b.hold("/filtered", ""));
    let mut watch = Client::get(b.process.http(), "/v1/watch?scope=hold:news", "");
    b.wait_for_receivers(5);

    b.process.expect_warnings(NATS_OUTAGE);
    link.cut();
    a.publish("missed");
    assert!(stream.until_closed().contains("retry:"));
    assert!(watch.until_closed().contains("failed"));
    filtered.until_closed();
    socket.until("draining");
    poll.until(&format!("tidings-cursor: {before}"));
    b.hold("/poll", "").until("bus-unavailable");
    assert_eq!(b.api("POST", "", r#"{"data":"refused"}"#).0, 503);

    link.restore();
    wait_for("the node to recover", || b.api("GET", "", "").0 == 200);
    let mut resumed = b.hold("/", &format!("Last-Event-ID: {before}\r\n"));
    assert_eq!(resumed.events("missed"), ["missed"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_agree_after_the_stream_is_truncated_or_recreated() {
    testkit::needs!("nats");
    let cluster = cluster("");
    let config = ::bus::Config {
        url: cluster.nats.url(),
        name: cluster.name.clone(),
        ..::bus::Config::default()
    };
    let (a, stream_name) = (
        Node::start(&cluster, "a", &[]),
        format!("{}_holds", cluster.name),
    );
    let bus = ::bus::Bus::connect(&config).await.unwrap();
    let before = a.publish("before");
    a.publish_item("1", "");
    assert_eq!(a.publish_item("1", ""), json!({ "repeated": true }));
    let stream = bus.jetstream().get_stream(&stream_name).await.unwrap();
    stream.purge().keep(1).await.unwrap();

    // The new node sees only the repeat, and must not take it for the original.
    let b = Node::start(&cluster, "b", &[]);
    for node in [&a, &b] {
        node.process.expect_warnings(&[
            "cannot follow the stream",
            "messages of the stream are missing",
        ]);
    }
    let mut held = b.hold("/", &format!("Last-Event-ID: {before}\r\n"));
    let mut filtered = b.hold("/filtered", "");
    b.wait_for_receivers(2);
    let second = a.publish_item("2", "1")["id"].take();
    assert_eq!(held.events("item-2"), ["gap", "item-2"]);
    assert_eq!(b.api("GET", "", "").1["id"], second);
    filtered.until("item-2");

    bus.jetstream().delete_stream(&stream_name).await.unwrap();
    held.until(r#""reason":"epoch""#);
    a.publish("after");
    assert_eq!(held.events("after"), ["after"]);
    // Its sequence number is below the one at which the hold was granted.
    a.api("DELETE", "", "");
    let rest = filtered.until_closed();
    assert!(
        rest.contains("event: gap") && rest.contains("after"),
        "{rest}"
    );
}
