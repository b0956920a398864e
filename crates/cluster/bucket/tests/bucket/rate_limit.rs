//! A bucket that allows one write a second to each object, as Google Cloud Storage and R2 do.

use std::collections::HashMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use documents::Store;
use testkit::minio::Minio;

use crate::faulty::{Fault, Faulty};
use crate::support::*;

/// A proxy that responds with 429 to a PUT within a second of the last that it has forwarded.
struct Limiter {
    upstream: SocketAddr,
    last_writes: Mutex<HashMap<String, Instant>>,
}

impl Limiter {
    fn start(upstream: SocketAddr) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let limiter = Arc::new(Self {
            upstream,
            last_writes: Mutex::default(),
        });
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let limiter = limiter.clone();
                thread::spawn(move || limiter.serve(&client));
            }
        });
        address
    }

    /// Handles one request, and closes the connection.
    fn serve(&self, mut client: &TcpStream) -> io::Result<()> {
        let mut reader = BufReader::new(client);
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let length = (head.iter()).find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
        reader.read_exact(&mut body)?;
        if !head.first().is_some_and(|line| self.admits(line)) {
            let response = "HTTP/1.1 429 Too Many Requests\r\nconnection: close\r\n\r\n";
            return client.write_all(response.as_bytes());
        }
        let mut upstream = TcpStream::connect(self.upstream)?;
        let head = head.join("\r\n") + "\r\nconnection: close\r\n\r\n";
        upstream.write_all(&[head.as_bytes(), &body].concat())?;
        io::copy(&mut upstream, &mut client).map(drop)
    }

    fn admits(&self, request_line: &str) -> bool {
        let mut last_writes = self.last_writes.lock().unwrap();
        let last = last_writes.get(request_line);
        let is_early = last.is_some_and(|time| time.elapsed() < Duration::from_secs(1));
        if !is_early && request_line.starts_with("PUT ") {
            last_writes.insert(request_line.to_owned(), Instant::now());
        }
        !is_early
    }
}

#[test]
fn nodes_start_take_turns_and_stay_ready_under_an_exact_limit() {
    testkit::needs!("minio");
    let minio = Minio::shared();
    let objects = on_s3(Limiter::start(minio.address()), "rate-limit");
    let nodes = concurrently(3, |_| node(&objects));
    let mut versions = concurrently(3, |index| {
        ["first", "second"].map(|body| {
            let written = nodes[index].put("/shared.md", &format!("{body} of {index}"));
            assert!(nodes[index].outage().is_none());
            written.version
        })
    })
    .concat();
    versions.sort_unstable();
    assert_eq!(versions, [1, 2, 3, 4, 5, 6]);
}

#[test]
fn one_refusal_does_not_make_a_node_wait_for_a_busy_rival_to_pause() {
    let objects = memory();
    let (faulty, wrapped) = Faulty::wrap(&objects);
    let store = node(&wrapped);
    let rival = node(&objects);
    faulty.state().head_faults.push_back(Fault::Reject(429));
    thread::scope(|scope| {
        let write = scope.spawn(|| store.put("/mine.md", "mine"));
        while !write.is_finished() {
            rival.put("/rival.md", &rival.feed().head().to_string());
        }
    });
    assert_eq!(rival.body("/mine.md"), "mine");
}
