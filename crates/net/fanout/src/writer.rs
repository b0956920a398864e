//! Writes to many connections in one system call.

use std::io;
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use gate::{Key, Slab};
use volley::Volley;

use crate::connection::{Connection, Route, Sent};
use crate::connections::Peer;

/// Sockets per system call, which then takes about a millisecond.
pub(crate) const SOCKETS_PER_CALL: u16 = 128;

/// Owns the buffers that make a send free of allocations.
pub(crate) struct Writer {
    volley: Volley,
    routes: Vec<Route>,
    /// The TLS records of one system call.
    ciphertext: BytesMut,
    results: Vec<io::Result<usize>>,
}

impl Writer {
    pub(crate) fn new() -> Self {
        Self {
            volley: Volley::new(SOCKETS_PER_CALL),
            routes: Vec::new(),
            ciphertext: BytesMut::new(),
            results: Vec::new(),
        }
    }

    /// Sends each frame to its connection, and calls `on_result` with its tag. No connection may
    /// occur twice.
    pub(crate) fn send<'f, T>(
        &mut self,
        sends: impl Iterator<Item = (Key, &'f Bytes, T)> + Clone,
        connections: &mut Slab<Connection<Peer>>,
        now: Instant,
        mut on_result: impl FnMut(T, &mut Connection<Peer>, Sent),
    ) {
        self.ciphertext.clear();
        for (key, frame, _) in sends.clone() {
            let route = connections[key].route(frame, &mut self.ciphertext);
            self.routes.push(route);
        }
        let routed = sends.clone().zip(&self.routes);
        let writes = routed.filter_map(|((key, frame, _), route)| {
            let bytes = match route {
                Route::Plain => &frame[..],
                Route::Encrypted(record) => &self.ciphertext[record.clone()],
                Route::Separate => return None,
            };
            Some((connections[key].socket()?, bytes))
        });
        self.volley.send_each(writes, &mut self.results);
        let mut results = self.results.iter();
        for ((key, frame, tag), route) in sends.zip(self.routes.drain(..)) {
            let connection = &mut connections[key];
            let mut result = || results.next().expect("a batched write has a result");
            let sent = match route {
                Route::Plain => connection.sent(result(), frame, now),
                Route::Encrypted(record) => {
                    connection.sent_encrypted(result(), &self.ciphertext[record], now)
                }
                Route::Separate => connection.send(frame, now),
            };
            on_result(tag, connection, sent);
        }
    }
}
