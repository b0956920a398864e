//! Until when the server's certificate is good.

use gate::Certificate;
use jiff::Timestamp;
use x509_parser::parse_x509_certificate;

/// When the certificate in force ends. TLS reads no dates of its own certificate, so one that this
/// parser can't read is served, and none is known.
pub(crate) fn end(certificate: &Certificate) -> Option<Timestamp> {
    let leaf = certificate.leaf();
    let (_, read) = parse_x509_certificate(&leaf).ok()?;
    Timestamp::from_second(read.validity().not_after.timestamp()).ok()
}

/// Logs that the certificate in force has ended, if it has. It is served all the same, as some
/// clients pin it or check nothing.
pub(crate) fn warn(certificate: &Certificate, now: Timestamp) {
    if let Some(end) = end(certificate).filter(|end| *end <= now) {
        tracing::warn!(
            "the certificate expired at {end}, so clients that verify it cannot connect; renew it \
             (see `tidings doctor`)"
        );
    }
}
