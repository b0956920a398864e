//! Decides which certificates the server accepts from the programs that it calls.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use tracing::warn;

/// Trusts the system's root certificates, or those in `SSL_CERT_FILE`. Without any, it rejects
/// every certificate.
pub fn system_tls() -> ClientConfig {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .expect("the provider has the ciphers of the default versions");
    match rustls_platform_verifier::Verifier::new(provider) {
        Ok(system) => {
            let listed = listed_certificates().unwrap_or_default();
            builder
                .dangerous()
                .with_custom_certificate_verifier(Arc::new(Verifier { system, listed }))
                .with_no_client_auth()
        }
        Err(error) => {
            warn!(%error, "cannot load system root certificates; HTTPS backends will fail");
            builder
                .with_root_certificates(RootCertStore::empty())
                .with_no_client_auth()
        }
    }
}

fn listed_certificates() -> Option<Vec<CertificateDer<'static>>> {
    let certificates = CertificateDer::pem_file_iter(std::env::var_os("SSL_CERT_FILE")?).ok()?;
    Some(certificates.flatten().collect())
}

/// Also accepts a server whose own certificate is in `SSL_CERT_FILE`, as curl does. WebPKI rejects
/// what `openssl req -x509` writes, because that is marked as a CA.
#[derive(Debug)]
struct Verifier {
    system: rustls_platform_verifier::Verifier,
    listed: Vec<CertificateDer<'static>>,
}

/// Checks the dates and the name of a certificate that needs no issuer.
fn verify_listed(
    leaf: &CertificateDer<'_>,
    host: &ServerName<'_>,
    now: UnixTime,
) -> Result<(), Error> {
    let (_, parsed) =
        x509_parser::parse_x509_certificate(leaf).map_err(|_| CertificateError::BadEncoding)?;
    let now = now.as_secs().cast_signed();
    if now < parsed.validity().not_before.timestamp() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now > parsed.validity().not_after.timestamp() {
        return Err(CertificateError::Expired.into());
    }
    let mut common_names = parsed.subject().iter_common_name();
    let has_common_name = common_names.any(|name| {
        name.as_str()
            .is_ok_and(|name| name.eq_ignore_ascii_case(&host.to_str()))
    });
    match parsed.subject_alternative_name() {
        Ok(None) if has_common_name => Ok(()),
        _ => verify_server_name(&ParsedCertificate::try_from(leaf)?, host),
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.listed.iter().any(|listed| listed == leaf) {
            return verify_listed(leaf, host, now).map(|()| ServerCertVerified::assertion());
        }
        self.system.verify_server_cert(leaf, chain, host, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.system.verify_tls12_signature(message, leaf, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.system.verify_tls13_signature(message, leaf, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.system.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, date_time_ymd};

    use super::*;

    const YEAR: Duration = Duration::from_hours(365 * 24);

    fn is_accepted(alternative_names: &[String], host: &str, year: u32) -> bool {
        let mut params = CertificateParams::new(alternative_names).unwrap();
        params.distinguished_name.push(DnType::CommonName, "common");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_before = date_time_ymd(2020, 1, 1);
        params.not_after = date_time_ymd(2030, 1, 1);
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        let now = UnixTime::since_unix_epoch(YEAR * (year - 1970));
        verify_listed(certificate.der(), &host.try_into().unwrap(), now).is_ok()
    }

    #[test]
    fn a_listed_certificate_needs_the_name_of_its_host_and_valid_dates() {
        let alternative = ["alternative".to_owned()];
        assert!(is_accepted(&[], "common", 2025));
        assert!(is_accepted(&alternative, "alternative", 2025));
        assert!(!is_accepted(&[], "other", 2025));
        assert!(!is_accepted(&alternative, "common", 2025));
        assert!(!is_accepted(&[], "common", 2019));
        assert!(!is_accepted(&[], "common", 2031));
    }
}
