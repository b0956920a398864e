//! The floor of a fan-out over TCP: one thread that writes an event to every socket, and does
//! nothing else that a server has to.
//!
//! It takes the event as a server does, as a request on a socket, so that the time of sending is
//! that of the publisher in both.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::process::{Child, Command, Stdio};

use anyhow::Context;
use clap::Parser;
use memchr::memmem;
use volley::Volley;

use crate::push::Subject;
use crate::tongue::{DIGITS, MARKER, Tongue};

/// As many as the server sends to with one system call.
const SOCKETS_PER_CALL: u16 = 128;

/// What the process is told.
#[derive(Debug, Parser)]
pub(crate) struct Blasting {
    /// The bytes of each event.
    frame_bytes: usize,
    /// Send to many sockets with one system call, as the server does.
    #[arg(long)]
    batched: bool,
}

/// The process, ended when dropped.
#[derive(Debug)]
pub(crate) struct Blaster {
    child: Child,
    address: SocketAddr,
}

impl Blaster {
    /// Makes one blocking write for each socket.
    pub(crate) fn start(frame_bytes: usize) -> anyhow::Result<Self> {
        Self::spawn(frame_bytes, &[])
    }

    /// Sends through io_uring, so that nearly all of its time is the kernel's TCP.
    pub(crate) fn start_batched(frame_bytes: usize) -> anyhow::Result<Self> {
        Self::spawn(frame_bytes, &["--batched"])
    }

    fn spawn(frame_bytes: usize, flags: &[&str]) -> anyhow::Result<Self> {
        let mut child = Command::new(std::env::current_exe()?)
            .args(["blaster", &frame_bytes.to_string()])
            .args(flags)
            .stdout(Stdio::piped())
            .spawn()?;
        let output = child.stdout.take().context("the output is a pipe")?;
        let mut address = String::new();
        BufReader::new(output).read_line(&mut address)?;
        Ok(Self {
            child,
            address: address.trim().parse()?,
        })
    }

    pub(crate) fn subject(&self) -> Subject {
        Subject {
            pids: vec![self.child.id()],
            address: self.address,
            door: self.address,
            tongue: Tongue::Sse,
            other_nodes: Vec::new(),
            certificate: None,
        }
    }
}

impl Drop for Blaster {
    fn drop(&mut self) {
        let _gone_already = self.child.kill();
        let _status = self.child.wait();
    }
}

/// Takes in followers until the publisher comes, and ends when that one leaves.
pub(crate) fn blast(blasting: &Blasting) -> anyhow::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    println!("{}", listener.local_addr()?);
    let mut sockets = Vec::new();
    let mut request = vec![0; 64 << 10];
    let (mut publisher, mut event) = loop {
        let (mut socket, _) = listener.accept()?;
        socket.set_nodelay(true)?;
        if let Some(event) = take(&mut socket, &mut request)? {
            break (socket, Some(event));
        }
        socket.write_all(b"HTTP/1.1 200 OK\r\n\r\nevent: beat\n\n")?;
        sockets.push(socket);
    };
    let mut volley = Volley::new(SOCKETS_PER_CALL);
    let mut results = Vec::new();
    while let Some(mut frame) = event {
        publisher.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")?;
        frame.resize(blasting.frame_bytes, b'.');
        // Some left after they were counted.
        if blasting.batched {
            volley.send(&frame, sockets.iter().map(AsFd::as_fd), &mut results);
            let mut results = results.iter();
            sockets.retain(|_| results.next().is_some_and(Result::is_ok));
        } else {
            sockets.retain_mut(|socket| socket.write_all(&frame).is_ok());
        }
        event = take(&mut publisher, &mut request)?;
    }
    Ok(())
}

/// The time in the next request; nothing if it has none, or at the end.
fn take(socket: &mut TcpStream, request: &mut [u8]) -> anyhow::Result<Option<Vec<u8>>> {
    let len = socket.read(request)?;
    let Some(at) = memmem::find(&request[..len], MARKER) else {
        return Ok(None);
    };
    let event = request.get(at..at + MARKER.len() + DIGITS);
    Ok(Some(event.context("a request in parts")?.to_vec()))
}
