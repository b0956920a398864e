//! A TCP proxy on loopback that a test can cut.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use mutex::lock;

/// Forwards connections to one address until it is dropped.
#[derive(Debug)]
pub struct Link {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    drops_requests: bool,
    drops_responses: bool,
    is_closed: bool,
    streams: Vec<TcpStream>,
}

impl Link {
    /// Starts a proxy in front of `target`.
    pub fn to(target: SocketAddr) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
        let link = Self {
            address: listener.local_addr().expect("the listener is bound"),
            state: Arc::default(),
        };
        let state = link.state.clone();
        thread::spawn(move || {
            let clients = listener.incoming().flatten();
            for client in clients.take_while(|_| !lock(&state).is_closed) {
                if let Ok(server) = TcpStream::connect(target) {
                    forward(&client, &server, &state, |it| it.drops_requests);
                    forward(&server, &client, &state, |it| it.drops_responses);
                    lock(&state).streams.extend([client, server]);
                }
            }
        });
        link
    }

    /// The address that clients connect to.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Discards everything in both directions without closing connections, like a partition.
    pub fn cut(&self) {
        let mut state = lock(&self.state);
        (state.drops_requests, state.drops_responses) = (true, true);
    }

    /// Discards only what the target sends.
    pub fn drop_responses(&self) {
        lock(&self.state).drops_responses = true;
    }

    /// Closes the current connections, and forwards new ones.
    pub fn restore(&self) {
        let mut state = lock(&self.state);
        for stream in state.streams.drain(..) {
            let _ = stream.shutdown(Shutdown::Both);
        }
        (state.drops_requests, state.drops_responses) = (false, false);
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        lock(&self.state).is_closed = true;
        self.restore();
        // Wakes the thread that accepts.
        let _ = TcpStream::connect(self.address);
    }
}

/// Like [`Read::read`], but repeats a read that a signal interrupted. That happens to a socket with
/// a read timeout when another test's child process exits.
pub fn read(stream: &mut TcpStream, buffer: &mut [u8]) -> io::Result<usize> {
    loop {
        match stream.read(buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}

fn forward(from: &TcpStream, to: &TcpStream, state: &Arc<Mutex<State>>, drops: fn(&State) -> bool) {
    let (Ok(mut from), Ok(mut to), state) = (from.try_clone(), to.try_clone(), state.clone())
    else {
        return;
    };
    thread::spawn(move || {
        let _ = to.set_nodelay(true);
        let mut buffer = vec![0; 64 << 10];
        while let Ok(len @ 1..) = from.read(&mut buffer) {
            let is_dropped = drops(&lock(&state));
            if !is_dropped && to.write_all(&buffer[..len]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}
