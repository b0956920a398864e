//! TLS for connections to Postgres, including those of `tokio-postgres`.
//!
//! As in libpq, the server's certificate is verified only if a root is configured. SCRAM is bound
//! to that certificate, so an intermediary cannot relay the authentication.

use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};

use rustls::CertificateError::{NotValidForName, NotValidForNameContext};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use sha2::{Digest, Sha256, Sha384, Sha512};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::Socket;
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream};
use tokio_rustls::TlsConnector;

static PROVIDER: LazyLock<Arc<CryptoProvider>> =
    LazyLock::new(|| Arc::new(aws_lc_rs::default_provider()));

/// A byte stream to a server.
pub trait Transport: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Transport for S {}

/// The TLS settings of a client. The default accepts any certificate.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    roots: Roots,
    /// True for `sslmode=verify-ca`.
    pub(crate) ignores_name: bool,
    identity: Option<Arc<SingleCertAndKey>>,
}

#[derive(Clone, Debug, Default)]
enum Roots {
    #[default]
    None,
    File(Vec<CertificateDer<'static>>, Arc<WebPkiServerVerifier>),
    System {
        port: u16,
    },
}

impl Tls {
    /// Trusts the system's roots. The server's `port` appears in error messages.
    pub fn with_system_roots(port: u16) -> Self {
        Self {
            roots: Roots::System { port },
            ..Self::default()
        }
    }

    /// Trusts the certificates in a PEM file and those that they signed. Blocks on the disk.
    pub fn with_roots(path: &Path) -> io::Result<Self> {
        let certificates = read_certificates(path)?;
        let mut store = RootCertStore::empty();
        for certificate in &certificates {
            store.add(certificate.clone()).map_err(io::Error::other)?;
        }
        let builder = WebPkiServerVerifier::builder_with_provider(store.into(), PROVIDER.clone());
        let roots = Roots::File(certificates, builder.build().map_err(io::Error::other)?);
        Ok(Self {
            roots,
            ..Self::default()
        })
    }

    /// Loads a client certificate. Blocks on the disk.
    pub(crate) fn load_identity(&mut self, certificate: &Path, key: &Path) -> io::Result<()> {
        let key = PrivateKeyDer::from_pem_file(key).map_err(io::Error::other)?;
        let key = PROVIDER
            .key_provider
            .load_private_key(key)
            .map_err(io::Error::other)?;
        let identity = CertifiedKey::new(read_certificates(certificate)?, key);
        self.identity = Some(Arc::new(identity.into()));
        Ok(())
    }

    pub(crate) async fn secure<S: Transport>(
        self,
        host: String,
        socket: S,
    ) -> io::Result<Secured<S>> {
        let builder = ClientConfig::builder_with_provider(PROVIDER.clone())
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self.clone()));
        let mut config = match self.identity {
            Some(identity) => builder.with_client_cert_resolver(identity),
            None => builder.with_no_client_auth(),
        };
        // Required by `sslnegotiation=direct`.
        config.alpn_protocols = vec![b"postgresql".to_vec()];
        let name = ServerName::try_from(host).map_err(io::Error::other)?;
        let connector = TlsConnector::from(Arc::new(config));
        Ok(Secured(connector.connect(name, socket).await?))
    }
}

fn read_certificates(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    CertificateDer::pem_file_iter(path)
        .and_then(Iterator::collect)
        .map_err(io::Error::other)
}

impl ServerCertVerifier for Tls {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let accepted = Ok(ServerCertVerified::assertion());
        match &self.roots {
            Roots::None => accepted,
            // Most self-signed certificates are marked as a CA, which WebPKI rejects for a server.
            Roots::File(listed, _) if listed.iter().any(|it| it == leaf) => accepted,
            Roots::File(_, roots) => match roots.verify_server_cert(leaf, chain, host, ocsp, now) {
                // The name is checked after the chain.
                Err(rustls::Error::InvalidCertificate(
                    NotValidForName | NotValidForNameContext { .. },
                )) if self.ignores_name => accepted,
                result => result,
            },
            Roots::System { port } => rustls_platform_verifier::Verifier::new(PROVIDER.clone())
                .and_then(|roots| roots.verify_server_cert(leaf, chain, host, &[], now))
                .map_err(|reason| {
                    rustls::Error::General(format!(
                        "the certificate of {}:{port} is not trusted ({reason}); set \
                         SSL_CERT_FILE to its CA",
                        host.to_str()
                    ))
                }),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &PROVIDER.signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &PROVIDER.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        PROVIDER
            .signature_verification_algorithms
            .supported_schemes()
    }
}

impl MakeTlsConnect<Socket> for Tls {
    type Stream = Secured;
    type TlsConnect = Handshake;
    type Error = io::Error;

    fn make_tls_connect(&mut self, host: &str) -> io::Result<Handshake> {
        Ok(Handshake(self.clone(), host.to_owned()))
    }
}

/// The settings and host name for one handshake.
#[derive(Debug)]
pub struct Handshake(Tls, String);

impl TlsConnect<Socket> for Handshake {
    type Stream = Secured;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Secured>> + Send>>;

    fn connect(self, socket: Socket) -> Self::Future {
        Box::pin(self.0.secure(self.1, socket))
    }
}

/// A connection over TLS.
#[derive(Debug)]
pub struct Secured<S = Socket>(tokio_rustls::client::TlsStream<S>);

impl<S> Secured<S> {
    /// The data for SCRAM channel binding.
    pub(crate) fn binding(&self) -> Option<Vec<u8>> {
        end_point(self.0.get_ref().1.peer_certificates()?.first()?)
    }
}

impl TlsStream for Secured {
    fn channel_binding(&self) -> ChannelBinding {
        self.binding()
            .map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

/// The `tls-server-end-point` hash of RFC 5929, if the signature algorithm names a hash function.
fn end_point(certificate: &[u8]) -> Option<Vec<u8>> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    match &*parsed.signature_algorithm.algorithm.to_id_string() {
        // RSA with MD5, SHA-1 and SHA-256; ECDSA with SHA-1 and SHA-256.
        "1.2.840.113549.1.1.4"
        | "1.2.840.113549.1.1.5"
        | "1.2.840.113549.1.1.11"
        | "1.2.840.10045.4.1"
        | "1.2.840.10045.4.3.2" => Some(Sha256::digest(certificate).to_vec()),
        "1.2.840.113549.1.1.12" | "1.2.840.10045.4.3.3" => {
            Some(Sha384::digest(certificate).to_vec())
        }
        "1.2.840.113549.1.1.13" | "1.2.840.10045.4.3.4" => {
            Some(Sha512::digest(certificate).to_vec())
        }
        _ => None,
    }
}

impl<S: Transport> AsyncRead for Secured<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl<S: Transport> AsyncWrite for Secured<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
