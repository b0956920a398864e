//! A bucket that responds to conditional writes with 501, as Backblaze B2 does.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};

use testkit::minio::Minio;
use testkit::process::ServerProcess;

const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");

const MESSAGE: &str = "the object store does not implement If-Match, so nodes cannot order their \
                       writes; use a provider and version that supports conditional writes";

/// Returns the address of an S3 API, and the number of its objects.
fn start_bucket() -> (SocketAddr, Arc<AtomicI32>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let objects = Arc::new(AtomicI32::new(0));
    let counted = objects.clone();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let _ = respond(&stream, &counted);
        }
    });
    (address, objects)
}

fn respond(mut stream: &TcpStream, objects: &AtomicI32) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let mut request = String::new();
    while reader.read_line(&mut request)? > "\r\n".len() {}
    let request = request.to_lowercase();
    let mut lines = request.lines();
    let length = lines.find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    reader.read_exact(&mut vec![0; length.unwrap_or(0)])?;
    let (status, body) = if request.contains("\nif-") {
        (
            "501 Not Implemented",
            "<Error><Code>NotImplemented</Code></Error>",
        )
    } else if request.starts_with("put ") {
        objects.fetch_add(1, Ordering::SeqCst);
        ("200 OK", "")
    } else if request.starts_with("delete ") || request.contains("?delete") {
        objects.fetch_sub(1, Ordering::SeqCst);
        (
            "200 OK",
            "<DeleteResult><Deleted><Key>probe</Key></Deleted></DeleteResult>",
        )
    } else {
        ("404 Not Found", "")
    };
    let headers = format!(
        "etag: \"1\"\r\nconnection: close\r\ncontent-length: {}",
        body.len()
    );
    write!(stream, "HTTP/1.1 {status}\r\n{headers}\r\n\r\n{body}")
}

#[test]
fn the_server_exits_and_the_doctor_agrees_and_neither_leaves_an_object() {
    let (address, objects) = start_bucket();
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    let mut environment = Minio::environment_at(address);
    environment.push(("TIDINGS_DOCUMENTS_STORE".into(), "s3://bucket/docs".into()));
    let mut server = ServerProcess::new(TIDINGS, &data, &[], &environment);
    server.spawn();
    assert!(!server.wait().success());
    assert!(server.log().contains(MESSAGE), "{}", server.log());

    let mut doctor = Command::new(TIDINGS);
    doctor
        .args(["doctor", "--data", "data"])
        .current_dir(&home)
        .envs(environment);
    doctor.env("TIDINGS_SERVE_MARK", server.mark().to_string());
    doctor.env("TIDINGS_SERVE_HTTP", server.http().to_string());
    doctor.env("TIDINGS_SERVE_ADMIN", server.admin().to_string());
    doctor.env("TIDINGS_HOLDS_PUBLISH_LISTEN", "off");
    let report = String::from_utf8(doctor.output().unwrap().stdout).unwrap();
    assert!(report.contains(MESSAGE), "{report}");
    assert!(!report.contains("AWS_*"), "{report}");
    assert_eq!(objects.load(Ordering::SeqCst), 0);
}
