//! A back end without an asynchronous stack: it answers one request and is done.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use web::Limits;

use crate::world::{self, Answer, World, within};

/// A request as the back end got it. One that gets no answer loses its connection.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) line: String,
    pub(crate) fields: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
}

impl Request {
    pub(crate) fn field(&self, name: &str) -> Option<&str> {
        let found = self.fields.iter().find(|(own, _)| own == name);
        found.map(|(_, value)| value.as_str())
    }
}

/// A back end with Tidings in front of it.
pub(crate) struct Site {
    pub(crate) world: World,
    pub(crate) hub: holds::Hub,
    asked: Arc<Mutex<Vec<Request>>>,
    news: Arc<Notify>,
}

/// What a back end answers with: fields by line, a blank line, the body.
pub(crate) type View = fn(&Request) -> String;

impl Site {
    pub(crate) async fn open(view: View) -> Self {
        Self::with(view, world::limits(), None).await
    }

    /// `gate` holds back each answer to a link until it is told.
    pub(crate) async fn with(view: View, limits: Limits, gate: Option<Arc<Notify>>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        let asked: Arc<Mutex<Vec<Request>>> = Arc::default();
        let news = Arc::new(Notify::new());
        let (seen, told) = (asked.clone(), news.clone());
        tokio::spawn(async move {
            loop {
                let (mut io, _) = listener.accept().await.unwrap();
                let (seen, told, gate) = (seen.clone(), told.clone(), gate.clone());
                tokio::spawn(async move {
                    let Some(request) = read(&mut io).await else {
                        return;
                    };
                    let reply = view(&request);
                    let is_link = request.line.contains("/next");
                    seen.lock().unwrap().push(request);
                    told.notify_waiters();
                    if let (Some(gate), true) = (gate, is_link) {
                        gate.notified().await;
                    }
                    let _ = io.write_all(reply.as_bytes()).await;
                });
            }
        });
        let hub = holds::Hub::new(wire::Epoch::from_random([1; 6]), holds::Limits::default());
        let world = World::before(addr, limits, hub.clone()).await;
        Self {
            world,
            hub,
            asked,
            news,
        }
    }

    pub(crate) fn front(&self) -> SocketAddr {
        self.world.front.unwrap()
    }

    /// Sends a request to the front and reads the answer to its end.
    pub(crate) async fn ask(&self, method: &str, target: &str, fields: &[(&str, &str)]) -> Answer {
        world::ask(self.front(), method, target, fields, b"").await
    }

    /// Sends a request to the front; the answer is read piece by piece.
    pub(crate) async fn open_stream(&self, target: &str, fields: &[(&str, &str)]) -> Stream {
        let fields: Vec<_> = fields
            .iter()
            .map(|(name, value)| (*name, value.as_bytes()))
            .collect();
        self.open_raw_stream(target, &fields).await
    }

    /// The same with fields that need be no text.
    pub(crate) async fn open_raw_stream(&self, target: &str, fields: &[(&str, &[u8])]) -> Stream {
        let mut head = format!("GET {target} HTTP/1.1\r\nHost: site.example\r\n").into_bytes();
        for (name, value) in [("Connection", &b"close"[..])].iter().chain(fields) {
            head.extend([name.as_bytes(), b": ", value, b"\r\n"].concat());
        }
        head.extend(b"\r\n");
        let mut io = within(TcpStream::connect(self.front())).await.unwrap();
        io.write_all(&head).await.unwrap();
        Stream {
            io,
            text: String::new(),
        }
    }

    /// Publishes items by the door that GRIP's libraries use.
    pub(crate) async fn publish(&self, items: &str) {
        let body = format!(r#"{{"items":[{items}]}}"#);
        let door = self.world.publish.unwrap();
        let answer = world::ask(door, "POST", "/publish/", &[], body.as_bytes()).await;
        assert_eq!(answer.status, 200, "{}", answer.text());
    }

    /// Waits until the back end was asked for something that `is_it` recognises.
    pub(crate) async fn asked_for(&self, is_it: impl Fn(&Request) -> bool) -> Request {
        within(async {
            loop {
                let news = self.news.notified();
                let mut news = std::pin::pin!(news);
                news.as_mut().enable();
                let found = self.requests().into_iter().find(&is_it);
                if let Some(found) = found {
                    return found;
                }
                news.await;
            }
        })
        .await
    }

    pub(crate) fn requests(&self) -> Vec<Request> {
        self.asked.lock().unwrap().clone()
    }

    /// Waits until so many streams and requests are held on `channel`.
    pub(crate) async fn held(&self, channel: &str, count: usize) {
        let channel = holds::Channel::new(channel).unwrap();
        within(async {
            while self.hub.receivers(&channel) != count {
                tokio::task::yield_now().await;
            }
        })
        .await;
    }
}

/// The answer to a request that may have no end. Pieces stand in it with their chunks' lengths.
pub(crate) struct Stream {
    io: TcpStream,
    pub(crate) text: String,
}

impl Stream {
    /// Reads until `text` was said.
    pub(crate) async fn until(&mut self, text: &str) -> &str {
        let reading = async {
            let mut seen = 0;
            while !self.text[seen..].contains(text) {
                let end = self.text.len().saturating_sub(text.len());
                seen = self.text.floor_char_boundary(end);
                let mut piece = vec![0; 65_536];
                let len = self.io.read(&mut piece).await.unwrap();
                assert!(len > 0, "no {text:?} before the end of {:?}", self.text);
                self.text.push_str(&String::from_utf8_lossy(&piece[..len]));
            }
        };
        let is_said = tokio::time::timeout(world::PATIENCE, reading).await.is_ok();
        assert!(is_said, "no {text:?} in {:?}", self.text);
        &self.text
    }

    /// Reads to the end.
    pub(crate) async fn rest(mut self) -> String {
        let rest = world::read_all(&mut self.io).await;
        self.text + &String::from_utf8_lossy(&rest)
    }
}

async fn read(io: &mut TcpStream) -> Option<Request> {
    let mut bytes = Vec::new();
    while !bytes.ends_with(b"\r\n\r\n") {
        bytes.push(io.read_u8().await.ok()?);
    }
    let text = String::from_utf8_lossy(&bytes).into_owned();
    let mut lines = text.trim_end().split("\r\n").map(str::to_owned);
    let line = lines.next()?;
    let fields = lines.map(|line| {
        let (name, value) = line.split_once(": ").unwrap();
        (name.to_ascii_lowercase(), value.to_owned())
    });
    let mut request = Request {
        line,
        fields: fields.collect(),
        body: Vec::new(),
    };
    let len = request.field("content-length").map(str::parse::<usize>);
    request.body = vec![0; len.map_or(0, Result::unwrap)];
    io.read_exact(&mut request.body).await.ok()?;
    Some(request)
}

/// An answer of a back end.
pub(crate) fn answer(status: &str, fields: &[(&str, &str)], body: &str) -> String {
    let mut text = format!("HTTP/1.1 {status}\r\nConnection: close\r\n");
    for (name, value) in fields {
        text.push_str(&format!("{name}: {value}\r\n"));
    }
    text.push_str(&format!("Content-Length: {}\r\n\r\n{body}", body.len()));
    text
}
