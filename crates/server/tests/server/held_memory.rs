//! What thousands of held streams need while much is published to them.

use std::net::SocketAddr;
use std::time::Duration;

use testkit::process::{ServerProcess, free_tcp_port};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;

const HOLDS: usize = 2_000;

/// Ten megabytes together.
const PUBLICATIONS: usize = 100;
const PUBLICATION_BYTES: usize = 100_000;

/// What is kept is in memory once, and once more while it is taken in and written to the disk. One
/// copy of one publication for each hold would be three times this.
const GROWTH_MAX: u64 = 64 << 20;

/// Only a hang reaches it.
const PATIENCE: Duration = Duration::from_secs(120);

/// Has every request held on one channel.
async fn back_end() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                read_until(&mut stream, "\r\n\r\n").await;
                let answer = b"HTTP/1.1 200 OK\r\nM0-Hold: stream\r\nM0-Channel: news\r\n\
                               Connection: close\r\nContent-Length: 0\r\n\r\n";
                stream.write_all(answer).await.unwrap();
            });
        }
    });
    addr
}

/// Reads until what came last ends with `end`.
async fn read_until(stream: &mut TcpStream, end: &str) {
    let mut read = Vec::new();
    while !read.ends_with(end.as_bytes()) {
        let len = stream.read_buf(&mut read).await.unwrap();
        assert!(len > 0, "{:?}", String::from_utf8_lossy(&read));
    }
}

/// A held stream whose beginning was read.
async fn hold(front: SocketAddr, socket: TcpSocket) -> TcpStream {
    let mut stream = socket.connect(front).await.unwrap();
    let request = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n";
    stream.write_all(request).await.unwrap();
    // The position that it begins with.
    read_until(&mut stream, "-0\n\n").await;
    stream
}

async fn publish(server: SocketAddr, data: &str) {
    let mut stream = TcpStream::connect(server).await.unwrap();
    let head = "POST /v1/holds/news HTTP/1.1\r\nHost: localhost\r\nConnection: close";
    let body = format!(r#"{{"data":"{data}"}}"#);
    let request = format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 20"), "{answer}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn memory_grows_with_what_is_published_and_not_with_the_holds() {
    let dir = tempfile::tempdir().unwrap();
    let configuration = dir.path().join("tidings.toml");
    let front = free_tcp_port();
    let text = format!(
        "[proxy]\nlisten = \"{front}\"\nto = [\"http://{}\"]\n[holds]\npublish_listen = \"off\"\n\
         [limits.web]\nrate_per_second = 0\nwrite_stall_ms = 600000\n",
        back_end().await
    );
    std::fs::write(&configuration, text).unwrap();
    let flags = ["--dev", "--config", configuration.to_str().unwrap()];
    let binary = env!("CARGO_BIN_EXE_tidings");
    let mut server = ServerProcess::start(binary, &dir.path().join("data"), &flags);

    let mut holds = Vec::with_capacity(HOLDS);
    for _ in 0..HOLDS {
        // One that takes little and is not read on: whatever more it is told waits in the server.
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(4_096).unwrap();
        holds.push(timeout(PATIENCE, hold(front, socket)).await.unwrap());
    }
    let reader = hold(front, TcpSocket::new_v4().unwrap());
    let mut reader = timeout(PATIENCE, reader).await.unwrap();
    let before = server.usage().resident_bytes;
    let data = "x".repeat(PUBLICATION_BYTES);
    let mut most = before;
    for _ in 0..PUBLICATIONS {
        publish(server.http(), &data).await;
        most = most.max(server.usage().resident_bytes);
    }
    // Who reads is told everything, and so everybody was told as much as they took.
    let reading = async {
        let mut left = PUBLICATIONS * PUBLICATION_BYTES;
        let mut piece = vec![0; 64 << 10];
        while left > 0 {
            let len = reader.read(&mut piece).await.unwrap();
            assert!(len > 0, "{left} bytes were not told");
            left = left.saturating_sub(len);
        }
    };
    timeout(PATIENCE, reading).await.unwrap();
    most = most.max(server.usage().resident_bytes);
    let (_, metrics) = server.admin_get("/metrics").unwrap();
    assert!(
        metrics.contains(&format!("tidings_holds_held {}\n", HOLDS + 1)),
        "{metrics}"
    );
    assert!(most - before < GROWTH_MAX, "from {before} to {most} bytes");
    drop(holds);
    assert!(server.stop().success());
}
