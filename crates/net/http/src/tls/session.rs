//! The state of one TLS connection, without I/O, on the unbuffered API of rustls.
//!
//! The three buffers are allocated only while they hold bytes, so an idle session is little more
//! than its keys.

use std::io;
use std::sync::Arc;

use bytes::{Buf, BytesMut};
use rustls::ServerConfig;
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{
    ConnectionState, EncodeError, EncodeTlsData, UnbufferedStatus, WriteTraffic,
};

/// The most plaintext that one call encrypts: four records.
pub(super) const PLAINTEXT_MAX: usize = 64 << 10;

/// What encryption can add: 29 bytes for each of four records, and two key updates of 27 bytes.
const OVERHEAD_MAX: usize = 192;

/// The longest incomplete record or handshake message, as in the buffered API of rustls.
const INCOMPLETE_MAX: usize = 0xffff;

pub(super) struct Session {
    connection: UnbufferedServerConnection,
    /// The start of a record or handshake message. rustls keeps offsets into it, so every call
    /// must pass it.
    incomplete: BytesMut,
    /// Decrypted bytes that have not been read.
    pub(super) plaintext: BytesMut,
    /// Records that must be sent before any others.
    pub(super) unsent: BytesMut,
    /// The peer has sent `close_notify`.
    pub(super) is_peer_closed: bool,
    is_failed: bool,
}

impl Session {
    pub(super) fn new(config: Arc<ServerConfig>) -> io::Result<Self> {
        Ok(Self {
            connection: UnbufferedServerConnection::new(config).map_err(io::Error::other)?,
            incomplete: BytesMut::new(),
            plaintext: BytesMut::new(),
            unsent: BytesMut::new(),
            is_peer_closed: false,
            is_failed: false,
        })
    }

    pub(super) fn is_handshaking(&self) -> bool {
        self.connection.is_handshaking()
    }

    pub(super) fn alpn_protocol(&self) -> Option<&[u8]> {
        self.connection.alpn_protocol()
    }

    /// Processes bytes from the peer. After an error, `unsent` ends with the alert that reports it.
    pub(super) fn receive(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.check()?;
        self.incomplete.extend_from_slice(bytes);
        let result = self.process();
        if result.is_err() {
            self.is_failed = true;
            while self.connection.wants_write() && self.step().is_ok() {}
        }
        result
    }

    /// Appends the records for at most [`PLAINTEXT_MAX`] bytes to `out`.
    pub(super) fn encrypt(&mut self, plaintext: &[u8], out: &mut BytesMut) -> io::Result<()> {
        let mut writer = self.writer()?;
        let encrypt = |space: &mut [u8]| writer.encrypt(plaintext, space);
        append(out, plaintext.len() + OVERHEAD_MAX, encrypt)
    }

    /// Appends `close_notify` to `unsent`, unless it was sent before or the session has failed.
    pub(super) fn close(&mut self) {
        let mut unsent = std::mem::take(&mut self.unsent);
        if let Ok(mut writer) = self.writer() {
            let _ = append(&mut unsent, OVERHEAD_MAX, |it| {
                writer.queue_close_notify(it)
            });
        }
        self.unsent = unsent;
    }

    fn process(&mut self) -> io::Result<()> {
        while self.step()? {}
        match self.incomplete.len() > INCOMPLETE_MAX {
            true => Err(invalid("TLS handshake message is longer than 64 KiB")),
            false => Ok(()),
        }
    }

    /// Handles the next state of rustls. Returns false if it needs more input.
    fn step(&mut self) -> io::Result<bool> {
        let UnbufferedStatus { discard, state } =
            self.connection.process_tls_records(&mut self.incomplete);
        let mut has_more = true;
        match state.map_err(invalid)? {
            ConnectionState::ReadTraffic(mut records) => {
                while let Some(record) = records.next_record() {
                    let payload = record.map_err(invalid)?.payload;
                    self.plaintext.extend_from_slice(payload);
                }
            }
            ConnectionState::EncodeTlsData(data) => encode(data, &mut self.unsent)?,
            ConnectionState::TransmitTlsData(data) => data.done(),
            ConnectionState::PeerClosed => self.is_peer_closed = true,
            ConnectionState::BlockedHandshake
            | ConnectionState::Closed
            | ConnectionState::WriteTraffic(_) => has_more = false,
            // Early data is not enabled.
            state => return Err(invalid(format!("unexpected TLS state {state:?}"))),
        }
        consume(&mut self.incomplete, discard);
        Ok(has_more)
    }

    /// `receive` leaves no complete record behind, so this call consumes no input.
    fn writer(&mut self) -> io::Result<WriteTraffic<'_, ServerConnectionData>> {
        self.check()?;
        let status = self.connection.process_tls_records(&mut self.incomplete);
        match status.state.map_err(invalid)? {
            ConnectionState::WriteTraffic(writer) => Ok(writer),
            _ => Err(io::ErrorKind::BrokenPipe.into()),
        }
    }

    fn check(&self) -> io::Result<()> {
        match self.is_failed {
            true => Err(invalid("the TLS session has failed")),
            false => Ok(()),
        }
    }
}

/// Removes `len` bytes from the front of `buffer`, and frees it if none remain.
pub(super) fn consume(buffer: &mut BytesMut, len: usize) {
    buffer.advance(len);
    if buffer.is_empty() {
        *buffer = BytesMut::new();
    }
}

fn encode(mut data: EncodeTlsData<'_, ServerConnectionData>, out: &mut BytesMut) -> io::Result<()> {
    match data.encode(&mut []) {
        Err(EncodeError::InsufficientSize(it)) => {
            append(out, it.required_size, |space| data.encode(space))
        }
        result => result.map(drop).map_err(io::Error::other),
    }
}

/// Lets `write` append up to `len_max` bytes to `out`.
fn append<E: std::error::Error + Send + Sync + 'static>(
    out: &mut BytesMut,
    len_max: usize,
    write: impl FnOnce(&mut [u8]) -> Result<usize, E>,
) -> io::Result<()> {
    let start = out.len();
    out.resize(start + len_max, 0);
    let written = write(&mut out[start..]);
    out.truncate(start + written.as_ref().unwrap_or(&0));
    written.map(drop).map_err(io::Error::other)
}

fn invalid(error: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
