//! A connection that may be behind TLS, for load that reads and writes without a runtime.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

/// What a server's certificate is believed by, and the protocol that is asked for.
#[derive(Clone, Debug)]
pub(crate) struct Veil(Arc<ClientConfig>);

/// A connection to a server.
#[derive(Debug)]
pub(crate) enum Wire {
    Plain(TcpStream),
    Veiled(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Veil {
    /// Believes the certificate in the file at `path`.
    pub(crate) fn new(path: &Path, is_http2: bool) -> anyhow::Result<Self> {
        let certificate = CertificateDer::from_pem_file(path).context("the certificate")?;
        let mut roots = RootCertStore::empty();
        roots.add(certificate)?;
        let mut config = ClientConfig::builder_with_provider(aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        if is_http2 {
            config.alpn_protocols = vec![b"h2".to_vec()];
        }
        Ok(Self(Arc::new(config)))
    }
}

impl Wire {
    /// Connects; the handshake comes with the first bytes.
    pub(crate) fn connect(address: SocketAddr, veil: Option<&Veil>) -> anyhow::Result<Self> {
        let socket = TcpStream::connect(address)?;
        socket.set_nodelay(true)?;
        Ok(match veil {
            None => Self::Plain(socket),
            Some(Veil(config)) => {
                let session = ClientConnection::new(config.clone(), "localhost".try_into()?)?;
                Self::Veiled(Box::new(StreamOwned::new(session, socket)))
            }
        })
    }

    pub(crate) fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Veiled(stream) => &stream.sock,
        }
    }
}

impl Read for Wire {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.read(buf),
            Self::Veiled(stream) => stream.read(buf),
        }
    }
}

impl Write for Wire {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(socket) => socket.write(buf),
            Self::Veiled(stream) => stream.write(buf),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(_) => Ok(()),
            Self::Veiled(stream) => stream.flush(),
        }
    }
}
