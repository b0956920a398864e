//! Echoes every message over a WebSocket: what the conformance suite of the codec talks to, since
//! the server itself never repeats what it is told.
//!
//! Prints its address, then serves until it is killed.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;

use wire::websocket::{self, CloseCode, Decoder, Message};

/// The suite goes up to 16 MiB.
const MESSAGE_LEN_MAX: usize = 16 << 20;

fn main() -> io::Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    println!("{}", listener.local_addr()?);
    for stream in listener.incoming() {
        let stream = stream?;
        // Who leaves in the middle of it is what some cases are about.
        thread::spawn(move || drop(serve(stream)));
    }
    Ok(())
}

fn serve(stream: TcpStream) -> io::Result<()> {
    let mut writer = stream.try_clone()?;
    let mut reader = BufReader::new(stream);
    greet(&mut reader, &mut writer)?;
    let mut decoder = Decoder::new(MESSAGE_LEN_MAX).with_binary();
    let mut bytes = vec![0; 64 << 10];
    loop {
        let len = reader.read(&mut bytes)?;
        if len == 0 {
            return Ok(());
        }
        let mut input = &bytes[..len];
        loop {
            let mut answer = Vec::new();
            let ends = match decoder.next(&mut input) {
                Ok(None) => break,
                Ok(Some(message)) => reply(message, &mut answer),
                Err(violation) => {
                    websocket::close(violation.code(), "", &mut answer);
                    true
                }
            };
            writer.write_all(&answer)?;
            if ends {
                writer.shutdown(Shutdown::Write)?;
                // Closed with something unread, the last frame would be lost with it.
                io::copy(&mut reader, &mut io::sink())?;
                return Ok(());
            }
        }
    }
}

/// Answers the opening handshake.
fn greet(reader: &mut impl BufRead, writer: &mut impl Write) -> io::Result<()> {
    let mut accept = None;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        match line.trim_end().split_once(": ") {
            Some((name, key)) if name.eq_ignore_ascii_case("sec-websocket-key") => {
                accept = websocket::accept_key(key);
            }
            Some(_) => {}
            None if line.trim_end().is_empty() => break,
            None => {}
        }
    }
    let accept = accept.ok_or(io::ErrorKind::InvalidData)?;
    write!(
        writer,
        "HTTP/1.1 101 Switching Protocols\r\nupgrade: websocket\r\nconnection: Upgrade\r\n\
         sec-websocket-accept: {accept}\r\n\r\n"
    )
}

/// Appends the answer to `message`; true if it is the last.
fn reply(message: Message, answer: &mut Vec<u8>) -> bool {
    match message {
        Message::Binary(bytes) => websocket::binary(&bytes, answer),
        Message::Text(text) => websocket::text(text.as_bytes(), answer),
        Message::Ping(payload) => websocket::pong(&payload, answer),
        Message::Pong(_) => {}
        Message::Close(code) => {
            websocket::close(code.unwrap_or(CloseCode::NORMAL), "", answer);
            return true;
        }
    }
    false
}
