//! TLS for connections to Postgres.
//!
//! The server's certificate is verified only if `sslmode` or `sslrootcert` asks for that. SCRAM is
//! bound to that certificate, so an intermediary cannot relay the authentication.

use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};

use rustls::CertificateError::{self, NotValidForName, NotValidForNameContext};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs, verify_tls13_signature_with_raw_key};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{
    CertificateDer, PrivateKeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use sha2::{Digest, Sha256, Sha384, Sha512};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::TlsConnector;
use webpki::RawPublicKeyEntity;
use x509_parser::extensions::GeneralName;
use x509_parser::x509::X509Version;

static PROVIDER: LazyLock<Arc<CryptoProvider>> =
    LazyLock::new(|| Arc::new(aws_lc_rs::default_provider()));

/// A byte stream to a server.
pub(crate) trait Transport: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Transport for S {}

/// The TLS settings of a client. The default accepts any certificate.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tls {
    roots: Roots,
    /// Tried if `roots` reject the certificate.
    fallback: Option<Box<Self>>,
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
    pub(crate) fn with_system_roots(port: u16) -> Self {
        Self {
            roots: Roots::System { port },
            ..Self::default()
        }
    }

    /// Trusts the certificates in a PEM file and those that they signed. Blocks on the disk.
    pub(crate) fn with_roots(path: &Path) -> io::Result<Self> {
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

    /// Also trusts the system's roots.
    pub(crate) fn or_system_roots(mut self, port: u16) -> Self {
        self.fallback = Some(Self::with_system_roots(port).into());
        self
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

/// Extracts the key with which the server signs the handshake. WebPKI's parser rejects X.509
/// version 1, which OpenSSL before 3.2 produces from the recipe in the Postgres manual.
fn public_key(certificate: &[u8]) -> Result<SubjectPublicKeyInfoDer<'static>, rustls::Error> {
    let parsed = x509_parser::parse_x509_certificate(certificate);
    let (_, parsed) = parsed.map_err(|_| CertificateError::BadEncoding)?;
    Ok(parsed.public_key().raw.to_vec().into())
}

fn is_version_1(certificate: &[u8]) -> bool {
    x509_parser::parse_x509_certificate(certificate)
        .is_ok_and(|(_, parsed)| parsed.version() == X509Version::V1)
}

/// As in libpq, the Common Name counts only if there is no alternative name of the host's kind.
fn has_common_name(certificate: &[u8], host: &ServerName<'_>) -> bool {
    let Ok((_, parsed)) = x509_parser::parse_x509_certificate(certificate) else {
        return false;
    };
    let Ok(alternatives) = parsed.subject_alternative_name() else {
        return false;
    };
    let is_address = matches!(host, ServerName::IpAddress(_));
    let mut alternatives = alternatives
        .iter()
        .flat_map(|names| &names.value.general_names);
    if alternatives.any(|name| match name {
        GeneralName::IPAddress(_) => is_address,
        GeneralName::DNSName(_) => !is_address,
        _ => false,
    }) {
        return false;
    }
    let host = host.to_str();
    let name = parsed.subject().iter_common_name().next();
    name.and_then(|name| name.as_str().ok())
        .is_some_and(
            |name| match (name.strip_prefix("*."), host.split_once('.')) {
                (Some(domain), Some((_, parent))) => {
                    !is_address && domain.eq_ignore_ascii_case(parent)
                }
                _ => name.eq_ignore_ascii_case(&host),
            },
        )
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
        let verified = match &self.roots {
            Roots::None => accepted,
            // Most self-signed certificates are marked as a CA, which WebPKI rejects for a server.
            Roots::File(listed, _) if listed.iter().any(|it| it == leaf) => accepted,
            _ if is_version_1(leaf) => Err(rustls::Error::General(
                "the server's certificate is X.509 version 1, whose issuer cannot be verified; \
                 reissue it with a subjectAltName, or use that certificate itself as the root"
                    .to_owned(),
            )),
            Roots::File(_, roots) => match roots.verify_server_cert(leaf, chain, host, ocsp, now) {
                // The name is checked after the chain.
                Err(rustls::Error::InvalidCertificate(
                    NotValidForName | NotValidForNameContext { .. },
                )) if self.ignores_name || has_common_name(leaf, host) => accepted,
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
        };
        match (verified, &self.fallback) {
            (Err(error), Some(fallback)) => fallback
                .verify_server_cert(leaf, chain, host, ocsp, now)
                .or(Err(error)),
            (verified, _) => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let invalid = || rustls::Error::from(CertificateError::BadSignature);
        let key = public_key(certificate)?;
        let key = RawPublicKeyEntity::try_from(&key).map_err(|_| invalid())?;
        // In TLS 1.2, a scheme stands for one algorithm per curve.
        let schemes = PROVIDER.signature_verification_algorithms.mapping.iter();
        let is_valid = schemes
            .filter(|(scheme, _)| *scheme == signature.scheme)
            .flat_map(|(_, algorithms)| *algorithms)
            .any(|it| {
                key.verify_signature(*it, message, signature.signature())
                    .is_ok()
            });
        is_valid
            .then(HandshakeSignatureValid::assertion)
            .ok_or_else(invalid)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &PROVIDER.signature_verification_algorithms;
        let key = public_key(certificate)?;
        verify_tls13_signature_with_raw_key(message, &key, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        PROVIDER
            .signature_verification_algorithms
            .supported_schemes()
    }
}

/// A connection over TLS.
#[derive(Debug)]
pub(crate) struct Secured<S>(tokio_rustls::client::TlsStream<S>);

impl<S> Secured<S> {
    /// The data for SCRAM channel binding.
    pub(crate) fn binding(&self) -> Option<Vec<u8>> {
        end_point(self.0.get_ref().1.peer_certificates()?.first()?)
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
