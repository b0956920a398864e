//! The server's certificate: loaded from PEM, made on the first run, read again on request.
//!
//! A reload swaps what the next handshake gets and touches no open connection; a file that can't
//! be read leaves the certificate in force. The one made here is a self-signed P-256 leaf and no
//! authority, so that a client trusts it by naming it as a root (`SSL_CERT_FILE`) or pins it, and
//! whoever steals its key can't sign other names with it. One made afresh at each start was
//! rejected: nobody could trust it for longer than a run.

use std::fmt;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use arc_swap::ArcSwap;
use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan};
use rcgen::{
    CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, date_time_ymd,
};
use rustls::InconsistentKeys::KeyMismatch;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use thiserror::Error;
use wire::ContentHash;

/// The names that the development certificate is for.
const DEVELOPMENT_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// Long enough that a data directory never outlives its certificate unnoticed.
const DEVELOPMENT_YEARS: i16 = 10;

/// Only the owner may read a private key.
const KEY_MODE: u32 = 0o600;
const CERTIFICATE_MODE: u32 = 0o644;

/// A certificate and where it came from. A cheap handle: clones share it.
#[derive(Clone, Debug)]
pub struct Certificate(Arc<State>);

struct State {
    certificate_path: PathBuf,
    key_path: PathBuf,
    current: ArcSwap<CertifiedKey>,
    /// The private key as it was first read, for what is derived from it.
    seed: Vec<u8>,
    versions: Mutex<Versions>,
}

/// Hashes of the certificate file and the key file; `None` for one that cannot be read.
type Version = [Option<ContentHash>; 2];

struct Versions {
    /// At the last attempt to load the files.
    loaded: Version,
    /// At the last check for changes.
    polled: Version,
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificate")
            .field("certificate_path", &self.certificate_path)
            .field("key_path", &self.key_path)
            .finish_non_exhaustive()
    }
}

impl Certificate {
    /// Reads a PEM chain, leaf first, and its key.
    pub fn load(certificate_path: &Path, key_path: &Path) -> Result<Self, CertificateError> {
        let loaded = version(certificate_path, key_path);
        let current = read(certificate_path, key_path)?;
        let seed = fs::read(key_path)
            .map_err(|source| CertificateError::pem(key_path, pem::Error::Io(source)))?;
        Ok(Self(Arc::new(State {
            certificate_path: certificate_path.to_owned(),
            key_path: key_path.to_owned(),
            current: ArcSwap::from_pointee(current),
            seed,
            versions: Mutex::new(Versions {
                loaded,
                polled: loaded,
            }),
        })))
    }

    /// Reads the development certificate, and makes it first where one of the files is missing.
    pub fn load_or_create(
        certificate_path: &Path,
        key_path: &Path,
        now: Timestamp,
    ) -> Result<Self, CertificateError> {
        if !certificate_path.exists() || !key_path.exists() {
            create(certificate_path, key_path, now)?;
        }
        Self::load(certificate_path, key_path)
    }

    /// Reads the files again; the next handshake gets what they hold. On an error the certificate
    /// in force stays.
    pub fn reload(&self) -> Result<(), CertificateError> {
        self.versions().loaded = version(&self.0.certificate_path, &self.0.key_path);
        let fresh = read(&self.0.certificate_path, &self.0.key_path)?;
        self.0.current.store(Arc::new(fresh));
        Ok(())
    }

    /// True if the files differ from the last load or reload, and are the same as at the previous
    /// call. Waiting for a second call skips a renewal that has written only one of them.
    pub fn poll_changed(&self) -> bool {
        let current = version(&self.0.certificate_path, &self.0.key_path);
        let mut versions = self.versions();
        let previous = std::mem::replace(&mut versions.polled, current);
        current == previous && current != versions.loaded
    }

    fn versions(&self) -> MutexGuard<'_, Versions> {
        self.0
            .versions
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// A secret for `purpose` that is the same after a restart with the same private key. A reload
    /// doesn't change it.
    pub fn secret(&self, purpose: &str) -> [u8; 32] {
        let mut input = purpose.as_bytes().to_vec();
        input.push(0);
        input.extend_from_slice(&self.0.seed);
        *ContentHash::of(&input).as_bytes()
    }

    /// The leaf in DER form, as a client sees it.
    pub fn leaf(&self) -> CertificateDer<'static> {
        let current = self.0.current.load();
        current
            .cert
            .first()
            .cloned()
            .unwrap_or_else(|| CertificateDer::from(Vec::new()))
    }
}

impl ResolvesServerCert for Certificate {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.current.load_full())
    }
}

fn version(certificate_path: &Path, key_path: &Path) -> Version {
    [certificate_path, key_path].map(|path| Some(ContentHash::of(&fs::read(path).ok()?)))
}

fn read(certificate_path: &Path, key_path: &Path) -> Result<CertifiedKey, CertificateError> {
    let chain = CertificateDer::pem_slice_iter(read_pem(certificate_path)?.as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .map_err(|source| CertificateError::pem(certificate_path, source))?;
    if chain.is_empty() {
        return Err(CertificateError::Empty(certificate_path.to_owned()));
    }
    let text = read_pem(key_path)?;
    let key = PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|source| match source {
        // PKCS#8 has the word in its label, OpenSSL's older format in a header.
        _ if text.contains("ENCRYPTED") => CertificateError::EncryptedKey(key_path.to_owned()),
        pem::Error::NoItemsFound => CertificateError::NoKey(key_path.to_owned()),
        _ => CertificateError::pem(key_path, source),
    })?;
    certify(chain, key).map_err(CertificateError::Unusable)
}

/// Reads a file without byte order marks, which concatenated files have in the middle too.
fn read_pem(path: &Path) -> Result<String, CertificateError> {
    let bytes = fs::read(path).map_err(|it| CertificateError::pem(path, pem::Error::Io(it)))?;
    Ok(String::from_utf8_lossy(&bytes).replace('\u{feff}', ""))
}

/// Pairs `key` with `chain`, whose order is corrected if the key's certificate is not the first.
fn certify(
    mut chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, rustls::Error> {
    let provider = aws_lc_rs::default_provider();
    let signer = provider.key_provider.load_private_key(key.clone_key())?;
    let leaf = chain.iter().position(|certificate| {
        let alone = CertifiedKey::new(vec![certificate.clone()], signer.clone());
        alone.keys_match().is_ok()
    });
    chain[..=leaf.unwrap_or(0)].reverse();
    CertifiedKey::from_der(chain, key, &provider)
}

/// The cause and the fix of the errors that rustls does not explain.
fn advice(error: &rustls::Error) -> &'static str {
    match error {
        rustls::Error::InconsistentKeys(KeyMismatch) => {
            " (no certificate in the chain belongs to the key; use the pair from one renewal)"
        }
        // rustls has no variant for it.
        _ if error.to_string().contains("UnsupportedCertVersion") => {
            " (the certificate is X.509 version 1; reissue it with a subjectAltName extension)"
        }
        _ => "",
    }
}

/// Makes both files. There is no certificate while the key is another, so that after a crash in
/// between both are made again.
fn create(
    certificate_path: &Path,
    key_path: &Path,
    now: Timestamp,
) -> Result<(), CertificateError> {
    let (certificate, key) = self_signed(now).map_err(CertificateError::Making)?;
    remove(certificate_path)?;
    replace(key_path, &key, KEY_MODE)?;
    replace(certificate_path, &certificate, CERTIFICATE_MODE)
}

fn self_signed(now: Timestamp) -> Result<(String, String), rcgen::Error> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let mut params = CertificateParams::new(DEVELOPMENT_NAMES.map(str::to_owned))?;
    params
        .distinguished_name
        .push(DnType::CommonName, "tidings development");
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let midnight = |date: Date| {
        let (month, day) = (date.month().unsigned_abs(), date.day().unsigned_abs());
        date_time_ymd(date.year().into(), month, day)
    };
    let today = TimeZone::UTC.to_datetime(now).date();
    // A day of grace for a client whose clock lags.
    params.not_before = midnight(today.saturating_sub(1.day()));
    params.not_after = midnight(today.saturating_add(DEVELOPMENT_YEARS.years()));
    let certificate = params.self_signed(&key)?;
    Ok((certificate.pem(), key.serialize_pem()))
}

/// Removes a file that may be missing.
fn remove(path: &Path) -> Result<(), CertificateError> {
    match fs::remove_file(path) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => Err(CertificateError::Writing {
            path: path.to_owned(),
            source,
        }),
        _ => Ok(()),
    }
}

fn replace(path: &Path, text: &str, mode: u32) -> Result<(), CertificateError> {
    let failed = |source| CertificateError::Writing {
        path: path.to_owned(),
        source,
    };
    let fresh = path.with_extension("pem.new");
    // One left by a crash has a mode of its own.
    remove(&fresh)?;
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(&fresh)
        .map_err(failed)?;
    file.write_all(text.as_bytes()).map_err(failed)?;
    file.sync_all().map_err(failed)?;
    fs::rename(&fresh, path).map_err(failed)
}

/// Why there is no certificate, or no fresh one.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum CertificateError {
    /// The file has no certificate in it.
    #[error(
        "no PEM certificate found in {0}; convert DER with `openssl x509 -inform der`, or PKCS#12 \
         with `openssl pkcs12`"
    )]
    Empty(PathBuf),
    /// The private key is protected by a passphrase.
    #[error("the private key in {0} is encrypted; decrypt it with `openssl pkey -in OLD -out NEW`")]
    EncryptedKey(PathBuf),
    /// The key file has no private key in it.
    #[error("no PEM private key found in {0}; expected a `BEGIN PRIVATE KEY` line or similar")]
    NoKey(PathBuf),
    /// The development certificate couldn't be made.
    #[error("cannot generate the development certificate")]
    Making(#[source] rcgen::Error),
    /// A file can't be read, or isn't PEM.
    #[error("cannot read {path}")]
    Pem {
        /// Which file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: pem::Error,
    },
    /// Certificate and key don't belong together, or are of no use to TLS.
    #[error("invalid TLS certificate or private key{}", advice(.0))]
    Unusable(#[source] rustls::Error),
    /// A file can't be written.
    #[error("cannot write {path}")]
    Writing {
        /// Which file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
}

impl CertificateError {
    fn pem(path: &Path, source: pem::Error) -> Self {
        Self::Pem {
            path: path.to_owned(),
            source,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair() -> (String, String) {
        self_signed(Timestamp::now()).unwrap()
    }

    fn load(dir: &Path, chain: &str, key: &str) -> Result<Certificate, CertificateError> {
        fs::write(dir.join("chain"), chain).unwrap();
        fs::write(dir.join("key"), key).unwrap();
        Certificate::load(&dir.join("chain"), &dir.join("key"))
    }

    #[test]
    fn byte_order_marks_and_a_reversed_chain_give_the_same_chain() {
        let dir = tempfile::tempdir().unwrap();
        let ((leaf, key), (issuer, _), (root, _)) = (pair(), pair(), pair());
        let served = |chain: String, key: &str| {
            let certificate = load(dir.path(), &chain, key).unwrap();
            certificate.0.current.load().cert.clone()
        };
        let expected = served(format!("{leaf}{issuer}{root}"), &key);
        assert_eq!(expected.len(), 3);
        assert_eq!(served(format!("{root}{issuer}{leaf}"), &key), expected);
        let saved = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let chain = [&leaf, &issuer, &root].map(|it| saved(it)).concat();
        assert_eq!(served(chain, &saved(&key)), expected);
    }

    #[test]
    fn errors_name_the_cause_and_the_fix() {
        let dir = tempfile::tempdir().unwrap();
        let (leaf, key) = pair();
        let encrypted = key.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
        let legacy = key.replacen('\n', "\nProc-Type: 4,ENCRYPTED\n\n", 1);
        for (chain, key, expected) in [
            (&leaf, &encrypted, "openssl pkey"),
            (&leaf, &legacy, "openssl pkey"),
            (&leaf, &leaf, "no PEM private key"),
            (&key, &key, "no PEM certificate"),
            (&leaf, &pair().1, "belongs to the key"),
        ] {
            let error = load(dir.path(), chain, key).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
        let mut der = CertificateDer::from_pem_slice(leaf.as_bytes())
            .unwrap()
            .to_vec();
        let version = der.windows(5).position(|it| it == [0xa0, 3, 2, 1, 2]);
        der[version.unwrap() + 4] = 0;
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
        let error = certify(vec![der.into()], key).unwrap_err();
        assert!(advice(&error).contains("version 1"), "{error}");
    }

    #[test]
    fn a_change_is_reported_once_both_files_have_settled() {
        let dir = tempfile::tempdir().unwrap();
        let ((old, old_key), (new, new_key)) = (pair(), pair());
        let certificate = load(dir.path(), &old, &old_key).unwrap();
        assert!(!certificate.poll_changed());
        for (name, text) in [("chain", &new), ("key", &new_key)] {
            fs::write(dir.path().join(name), text).unwrap();
            assert!(!certificate.poll_changed(), "{name}");
        }
        assert!(certificate.poll_changed());
        certificate.reload().unwrap();
        assert!(!certificate.poll_changed());
    }
}
