//! TLS 1.3 cipher suites that keep no expanded keys between records.
//!
//! A connection's two expanded AES keys take 1.2 KiB, a quarter of its memory. These suites keep
//! the raw keys instead, and have rustls build its own encrypter or decrypter for each record.

use std::sync::LazyLock;

use rustls::crypto::cipher::{
    AeadKey, InboundOpaqueMessage, InboundPlainMessage, Iv, MessageDecrypter, MessageEncrypter,
    OutboundOpaqueMessage, OutboundPlainMessage, Tls13AeadAlgorithm, UnsupportedOperationError,
};
use rustls::crypto::{CipherSuiteCommon, CryptoProvider, aws_lc_rs};
use rustls::{ConnectionTrafficSecrets, Error, SupportedCipherSuite, Tls13CipherSuite};

/// rustls can construct only keys of this length, so AES-128 keeps its expanded keys.
const KEY_LEN: usize = 32;

/// The content type and the authentication tag of a record (RFC 8446, section 5.2).
const OVERHEAD: usize = 1 + 16;

/// The default provider with the suites of this module, AES-256-GCM first.
pub(super) fn provider() -> CryptoProvider {
    static SUITES: LazyLock<Vec<SupportedCipherSuite>> = LazyLock::new(|| {
        let suites = aws_lc_rs::DEFAULT_CIPHER_SUITES.iter();
        suites.copied().map(with_raw_keys).collect()
    });
    CryptoProvider {
        cipher_suites: SUITES.clone(),
        ..aws_lc_rs::default_provider()
    }
}

/// Leaks the result, because rustls requires static suites.
fn with_raw_keys(suite: SupportedCipherSuite) -> SupportedCipherSuite {
    let Some(suite) = suite.tls13().filter(|it| it.aead_alg.key_len() == KEY_LEN) else {
        return suite;
    };
    SupportedCipherSuite::Tls13(Box::leak(Box::new(Tls13CipherSuite {
        common: CipherSuiteCommon { ..suite.common },
        aead_alg: Box::leak(Box::new(Algorithm(suite))),
        ..*suite
    })))
}

#[derive(Clone, Copy)]
struct Algorithm(&'static Tls13CipherSuite);

impl Tls13AeadAlgorithm for Algorithm {
    fn encrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageEncrypter> {
        Box::new(RawKey(*self, key, iv))
    }

    fn decrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageDecrypter> {
        Box::new(RawKey(*self, key, iv))
    }

    fn key_len(&self) -> usize {
        KEY_LEN
    }

    fn extract_keys(
        &self,
        key: AeadKey,
        iv: Iv,
    ) -> Result<ConnectionTrafficSecrets, UnsupportedOperationError> {
        self.0.aead_alg.extract_keys(key, iv)
    }
}

/// The key of one direction. rustls passes the sequence number, so no other state is needed.
struct RawKey(Algorithm, AeadKey, Iv);

impl RawKey {
    fn parts(&self) -> (&'static dyn Tls13AeadAlgorithm, AeadKey, Iv) {
        let Self(Algorithm(suite), key, iv) = self;
        let key: [u8; KEY_LEN] = key.as_ref().try_into().expect("rustls uses `key_len`");
        (suite.aead_alg, key.into(), Iv::copy(iv.as_ref()))
    }
}

impl MessageEncrypter for RawKey {
    fn encrypt(
        &mut self,
        message: OutboundPlainMessage<'_>,
        seq: u64,
    ) -> Result<OutboundOpaqueMessage, Error> {
        let (algorithm, key, iv) = self.parts();
        algorithm.encrypter(key, iv).encrypt(message, seq)
    }

    fn encrypted_payload_len(&self, payload_len: usize) -> usize {
        payload_len + OVERHEAD
    }
}

impl MessageDecrypter for RawKey {
    fn decrypt<'a>(
        &mut self,
        message: InboundOpaqueMessage<'a>,
        seq: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        let (algorithm, key, iv) = self.parts();
        algorithm.decrypter(key, iv).decrypt(message, seq)
    }
}
