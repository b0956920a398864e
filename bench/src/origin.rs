//! A back end that has every request held.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

/// The beginning of a stream in the words of GRIP, whose ids are the back end's.
pub(crate) const GRIP: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\
    Grip-Hold: stream\r\nGrip-Channel: bench\r\nContent-Length: 13\r\n\r\nevent: beat\n\n";

/// The same in our own, with ids that a client comes back with.
pub(crate) const NUMBERED: &[u8] =
    b"HTTP/1.1 200 OK\r\nM0-Hold: stream\r\nM0-Channel: bench\r\nContent-Length: 0\r\n\r\n";

/// Gives `answer` to every request on `origin` until the process ends.
pub(crate) fn hold_all(origin: TcpListener, answer: &'static [u8]) {
    std::thread::spawn(move || {
        for request in origin.incoming().flatten() {
            std::thread::spawn(move || {
                let mut answers = request.try_clone()?;
                for line in BufReader::new(request).lines() {
                    if line?.is_empty() {
                        answers.write_all(answer)?;
                    }
                }
                Ok::<(), std::io::Error>(())
            });
        }
    });
}
