//! The subscribers and publishers of one server, on one thread of their own process.
//!
//! Each line of input starts a turn, `[events per request, milliseconds]`. Its result is one line
//! of output, `[events delivered, seconds until the last delivery, p99 in milliseconds]`.

use std::io::{Read, Write};
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::{Parser, ValueEnum};
use memchr::memmem;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::fd::OwnedFd;
use serde_json::json;

use crate::clock;
use crate::crowd::following::{Ears, greet};
use crate::herd::link::text_frame;
use crate::pusher::protocol as pusher;
use crate::tongue::{self, DIGITS, MARKER, Tongue};
use crate::veil::Wire;

/// HTTP/1.1 connections, each with one request at a time.
const PUBLISHERS: usize = 64;

/// Publishers pause at one undelivered event per this many topics, so that the rate is sustainable.
const TOPICS_PER_UNDELIVERED: u64 = 5;

/// A prime: consecutive events go to topics this far apart, and so visit all in a scattered order.
const STRIDE: usize = 7_919;

/// With the time of sending, an event's text has 100 bytes.
const TEXT: &str = "a short chat message that one user sends to the personal topic of others";

/// An event that has not arrived after this much silence is lost.
const SILENCE_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Parser)]
pub(crate) struct Arguments {
    server: SocketAddr,
    topics: usize,
    /// Without it or `--pusher`, the server is Centrifugo.
    #[arg(long)]
    tidings_token: Option<String>,
    /// Use Pusher's protocol, with one event per request.
    #[arg(long, conflicts_with = "tidings_token")]
    pusher: Option<Connection>,
}

/// What a trigger asks the server to do with its connection.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum Connection {
    KeepAlive,
    Close,
}

struct Load {
    server: SocketAddr,
    pusher: Option<Connection>,
    token: Option<String>,
    /// Socket indices count the subscribers first, and then the publishers.
    poll: OwnedFd,
    subscribers: Vec<Wire>,
    /// Each with the part of a response that it has read.
    publishers: Vec<(Wire, Vec<u8>)>,
    /// For each topic, the events that were published and not delivered yet.
    undelivered: Vec<u64>,
    topic: usize,
}

pub(crate) fn run(arguments: Arguments) -> anyhow::Result<()> {
    let mut load = Load::connect(arguments)?;
    println!("ready");
    for line in std::io::stdin().lines() {
        let (batch, millis) = serde_json::from_str(&line?)?;
        println!(
            "{}",
            json!(load.run_turn(batch, Duration::from_millis(millis))?)
        );
    }
    Ok(())
}

impl Load {
    fn connect(arguments: Arguments) -> anyhow::Result<Self> {
        let Arguments {
            server,
            topics,
            tidings_token: token,
            pusher,
        } = arguments;
        let protocol = match token {
            Some(_) => Tongue::Socket,
            None if pusher.is_some() => Tongue::Pusher,
            None => Tongue::CentrifugoSocket,
        };
        let subscribe = |id| {
            let request = match protocol {
                Tongue::Socket => {
                    json!({"t": "subscribe", "id": "1", "scope": format!("channel:bench?id={id}")})
                }
                Tongue::Pusher => pusher::subscribe(&pusher::channel(id)),
                _ => json!({"id": 2, "subscribe": {"channel": format!("bench-{id}")}}),
            };
            let mut steps = protocol.greeting();
            steps.last_mut().context("the last step subscribes")?.say = text_frame(&request);
            greet(server, None, &steps)
        };
        let subscribers: Vec<Wire> = (0..topics).map(subscribe).collect::<Result<_, _>>()?;
        let connect = |_| anyhow::Ok((Wire::connect(server, None)?, Vec::new()));
        let publishers: Vec<_> = (0..PUBLISHERS).map(connect).collect::<Result<_, _>>()?;
        let poll = epoll::create(CreateFlags::CLOEXEC)?;
        let sockets = subscribers.iter().chain(publishers.iter().map(|it| &it.0));
        for (index, wire) in (0..).zip(sockets) {
            epoll::add(
                &poll,
                wire.socket(),
                EventData::new_u64(index),
                EventFlags::IN,
            )?;
        }
        Ok(Self {
            server,
            pusher,
            token,
            poll,
            subscribers,
            publishers,
            undelivered: vec![0; topics],
            topic: 0,
        })
    }

    /// Publishes for `duration`, and waits for every response and delivery.
    fn run_turn(&mut self, batch: u64, duration: Duration) -> anyhow::Result<[f64; 3]> {
        let (mut received, mut ready) = (Ears::new(), Vec::with_capacity(PUBLISHERS * 4));
        let mut idle: Vec<usize> = (0..PUBLISHERS).collect();
        let undelivered_max = self.subscribers.len() as u64 / TOPICS_PER_UNDELIVERED;
        let (start, mut published) = (clock::now(), 0);
        loop {
            while published - received.events < undelivered_max
                && clock::now() < start + duration
                && let Some(publisher) = idle.pop()
            {
                let request = self.request(batch)?;
                self.publishers[publisher].0.write_all(&request)?;
                published += batch;
            }
            let missing = published - received.events;
            if missing == 0 && idle.len() == PUBLISHERS {
                let seconds = received.last.saturating_sub(start).as_secs_f64();
                let p99_ms = received.ages.p99().as_secs_f64() * 1e3;
                return Ok([published as f64, seconds, p99_ms]);
            }
            epoll::wait(
                &self.poll,
                spare_capacity(&mut ready),
                Some(&SILENCE_MAX.try_into()?),
            )?;
            ensure!(
                !ready.is_empty(),
                "{missing} of {published} events were not delivered"
            );
            for index in ready.drain(..).map(|it| it.data.u64() as usize) {
                match index.checked_sub(self.subscribers.len()) {
                    Some(publisher) if self.read_response(publisher)? => idle.push(publisher),
                    Some(_) => {}
                    None => {
                        let before = received.events;
                        received.hear(index, &mut self.subscribers[index])?;
                        let left = self.undelivered[index].checked_sub(received.events - before);
                        self.undelivered[index] = left.context("an unexpected event arrived")?;
                    }
                }
            }
        }
    }

    /// Chooses the topic of the next event, and expects its delivery.
    fn next_topic(&mut self) -> usize {
        self.topic = (self.topic + STRIDE) % self.subscribers.len();
        self.undelivered[self.topic] += 1;
        self.topic
    }

    /// A request that publishes one event to each of the next `batch` topics.
    fn request(&mut self, batch: u64) -> anyhow::Result<Vec<u8>> {
        if let Some(connection) = self.pusher {
            let headers = match connection {
                Connection::KeepAlive => "",
                Connection::Close => "Connection: close\r\n",
            };
            let channel = pusher::channel(self.next_topic());
            let nanos = clock::now().as_nanos().try_into()?;
            return Ok(tongue::trigger(&channel, headers, nanos).request);
        }
        let (marker, now) = (str::from_utf8(MARKER)?, clock::now().as_nanos());
        let data = format!(r#""data":{{"text":"{marker}{now:0DIGITS$}{TEXT}"}}"#);
        let mut events = Vec::new();
        for _ in 0..batch {
            let id = self.next_topic();
            events.push(match (&self.token, batch) {
                (Some(_), 1) => format!(r#"{{"event":"word",{data}}}"#),
                (Some(_), _) => format!(r#"{{"channel":"bench?id={id}","event":"word",{data}}}"#),
                (None, 1) => format!(r#"{{"channel":"bench-{id}",{data}}}"#),
                (None, _) => format!(r#"{{"publish":{{"channel":"bench-{id}",{data}}}}}"#),
            });
        }
        let events = events.join(",");
        let (path, body) = match (&self.token, batch) {
            (Some(_), 1) => (format!("/v1/channels/bench?id={}", self.topic), events),
            (Some(_), _) => ("/v1/channels".into(), format!(r#"{{"events":[{events}]}}"#)),
            (None, 1) => ("/api/publish".into(), events),
            (None, _) => ("/api/batch".into(), format!(r#"{{"commands":[{events}]}}"#)),
        };
        let (header, key) = match &self.token {
            Some(token) => ("Authorization: Bearer", token.as_str()),
            None => ("X-API-Key:", "bench"),
        };
        let request = format!(
            "POST {path} HTTP/1.1\r\nHost: localhost\r\n{header} {key}\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        Ok(request.into_bytes())
    }

    /// Reads what a publisher has received. True if that completes a response.
    fn read_response(&mut self, publisher: usize) -> anyhow::Result<bool> {
        let (wire, response) = &mut self.publishers[publisher];
        let mut buffer = [0; 4_096];
        let len = wire.read(&mut buffer)?;
        if len == 0 {
            ensure!(
                is_last(response),
                "the server closed a publisher's connection"
            );
            response.clear();
            *wire = Wire::connect(self.server, None)?;
            let index = EventData::new_u64((self.subscribers.len() + publisher) as u64);
            epoll::add(&self.poll, wire.socket(), index, EventFlags::IN)?;
            return Ok(true);
        }
        response.extend_from_slice(&buffer[..len]);
        let Some(end) = memmem::find(response, b"\r\n\r\n") else {
            return Ok(false);
        };
        let head = str::from_utf8(&response[..end])?;
        ensure!(
            head.starts_with("HTTP/1.1 200"),
            "{}",
            String::from_utf8_lossy(response)
        );
        let mut headers = head.lines().filter_map(|line| line.split_once(": "));
        let length = headers.find(|(name, _)| name.eq_ignore_ascii_case("content-length"));
        let length: usize = length.context("a response has no length")?.1.parse()?;
        // A client that closed first would keep its port in `TIME_WAIT`, and run out of ports.
        let is_complete = response.len() >= end + 4 + length && !is_last(response);
        if is_complete {
            response.clear();
        }
        Ok(is_complete)
    }
}

/// True if the server closes the connection after `response`. Both Pusher servers use lower case.
fn is_last(response: &[u8]) -> bool {
    memmem::find(response, b"\r\nconnection: close\r\n").is_some()
}
