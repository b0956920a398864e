//! The keys that may sign tokens, each with the algorithms that it is for.

use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind};
use serde_json::Value;
use thiserror::Error;

/// Keys of one source: an issuer has a few and keeps the last for a while. A token without a key
/// id is tried against each.
pub const KEYS_MAX: usize = 32;

/// Bytes of a shared secret at least: as many as the hash gives (RFC 7518, 3.2).
pub const SECRET_LEN_MIN: usize = 32;

/// What an RSA key verifies, unless its JWK names one algorithm.
const RSA: &[Algorithm] = &[
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
];

/// RFC 7518, section 3.3, requires a modulus of at least 2048 bits.
const RSA_MODULUS_LEN_MIN: usize = 256;

/// Bytes of an uncompressed point.
const P256_POINT_LEN: usize = 65;
const P384_POINT_LEN: usize = 97;

/// Bytes of an Ed25519 key.
const ED25519_KEY_LEN: usize = 32;

pub(super) fn is_supported(algorithm: Algorithm) -> bool {
    use Algorithm::{ES256, ES384, EdDSA, HS256};
    matches!(algorithm, HS256 | ES256 | ES384 | EdDSA) || RSA.contains(&algorithm)
}

#[derive(Debug)]
pub(super) struct Key {
    id: Option<String>,
    algorithms: Vec<Algorithm>,
    decoding: DecodingKey,
}

impl Key {
    /// Derives the algorithms from the type and size of the key.
    fn new(id: Option<String>, decoding: DecodingKey) -> Result<Self, KeyError> {
        let (DecodingKeyKind::SecretOrDer(bytes)
        | DecodingKeyKind::RsaModulusExponent { n: bytes, .. }) = decoding.kind();
        let algorithms = match (decoding.family(), bytes.len()) {
            (AlgorithmFamily::Ec, P256_POINT_LEN) => vec![Algorithm::ES256],
            (AlgorithmFamily::Ec, P384_POINT_LEN) => vec![Algorithm::ES384],
            (AlgorithmFamily::Ed, ED25519_KEY_LEN) => vec![Algorithm::EdDSA],
            (AlgorithmFamily::Hmac, SECRET_LEN_MIN..) => vec![Algorithm::HS256],
            (AlgorithmFamily::Hmac, _) => return Err(KeyError::ShortSecret),
            (AlgorithmFamily::Rsa, RSA_MODULUS_LEN_MIN..) => RSA.to_vec(),
            _ => return Err(KeyError::Unreadable),
        };
        Ok(Self {
            id,
            algorithms,
            decoding,
        })
    }

    /// A key of a JWKS document; nothing if it is for something else.
    fn from_jwk(jwk: &Jwk) -> Option<Self> {
        let is_known_curve = match &jwk.algorithm {
            AlgorithmParameters::EllipticCurve(key) => {
                matches!(key.curve, EllipticCurve::P256 | EllipticCurve::P384)
            }
            AlgorithmParameters::OctetKeyPair(key) => key.curve == EllipticCurve::Ed25519,
            _ => true,
        };
        let signs = matches!(
            jwk.common.public_key_use,
            None | Some(PublicKeyUse::Signature)
        );
        let mut decoding = DecodingKey::from_jwk(jwk).ok()?;
        // Some Java libraries prefix the modulus with a sign byte (RFC 7518, section 6.3.1.1).
        if let DecodingKeyKind::RsaModulusExponent { n, e } = decoding.kind()
            && let [0, n @ ..] = &n[..]
        {
            decoding = DecodingKey::from_rsa_raw_components(n, e);
        }
        let mut key = Self::new(jwk.common.key_id.clone(), decoding).ok()?;
        if let Some(named) = jwk.common.key_algorithm {
            key.algorithms
                .retain(|algorithm| named == (*algorithm).into());
        }
        (is_known_curve && signs && !key.algorithms.is_empty()).then_some(key)
    }

    /// May a token whose header names `id` be signed by this key? A key of the configuration has
    /// no id, and a token need not name one.
    pub(super) fn may_be(&self, id: Option<&str>) -> bool {
        match (&self.id, id) {
            (Some(own), Some(id)) => own == id,
            _ => true,
        }
    }

    pub(super) fn allows(&self, algorithm: Algorithm) -> bool {
        self.algorithms.contains(&algorithm)
    }

    pub(super) const fn decoding(&self) -> &DecodingKey {
        &self.decoding
    }
}

/// The keys of one source or several.
#[derive(Debug, Default)]
pub struct Keys(Vec<Key>);

impl Keys {
    /// The secret that is shared with the issuer, for HS256.
    pub fn from_secret(secret: &[u8]) -> Result<Self, KeyError> {
        let decoding = DecodingKey::from_secret(secret).map_err(|_| KeyError::ShortSecret)?;
        Ok(Self(vec![Key::new(None, decoding)?]))
    }

    /// The issuer's public key or certificate in PEM: RSA, P-256, P-384 or Ed25519.
    pub fn from_pem(pem: &[u8]) -> Result<Self, KeyError> {
        Self::parse_pem(pem).map_err(|_| KeyError::Unreadable)
    }

    /// Like [`from_pem`](Self::from_pem), but the error is a message that names the cause.
    pub fn parse_pem(pem: &[u8]) -> Result<Self, &'static str> {
        // The library accepts a private RSA key here, and then verifies nothing with it.
        let is_public = !String::from_utf8_lossy(pem).contains("PRIVATE KEY");
        let decoding = DecodingKey::from_ec_pem(pem)
            .or_else(|_| DecodingKey::from_ed_pem(pem))
            .ok()
            .or_else(|| DecodingKey::from_rsa_pem(pem).ok().filter(|_| is_public));
        let cause = match decoding.as_ref().map(DecodingKey::family) {
            _ if !is_public => "found a private key; use the output of `openssl pkey -pubout`",
            Some(AlgorithmFamily::Rsa) => "RSA key is shorter than 2048 bits",
            Some(_) => "unsupported curve or compressed point; use P-256, P-384 or Ed25519",
            None => "not a PEM public key or certificate (RSA, P-256, P-384 or Ed25519)",
        };
        let key = Key::new(None, decoding.ok_or(cause)?).map_err(|_| cause)?;
        Ok(Self(vec![key]))
    }

    /// A JWKS document. Keys for other uses and algorithms are passed over: an issuer may have
    /// them for others; one that we could use has to be among them.
    pub fn from_jwks(document: &[u8]) -> Result<Self, KeyError> {
        let document = document
            .strip_prefix("\u{feff}".as_bytes())
            .unwrap_or(document);
        let document: Value = serde_json::from_slice(document).map_err(|_| KeyError::Unreadable)?;
        let entries = document.get("keys").and_then(Value::as_array);
        let entries = entries.ok_or(KeyError::Unreadable)?;
        if entries.len() > KEYS_MAX {
            return Err(KeyError::TooMany);
        }
        let jwks = entries
            .iter()
            .filter_map(|entry| serde_json::from_value::<Jwk>(entry.clone()).ok());
        let keys: Vec<Key> = jwks.filter_map(|jwk| Key::from_jwk(&jwk)).collect();
        if keys.is_empty() {
            return Err(KeyError::NoneUsable);
        }
        Ok(Self(keys))
    }

    /// These keys and those of another source.
    #[must_use]
    pub fn and(mut self, other: Self) -> Self {
        self.0.extend(other.0);
        self
    }

    /// Removes the RSA keys.
    pub fn remove_rsa(&mut self) {
        self.0
            .retain(|key| key.decoding.family() != AlgorithmFamily::Rsa);
    }

    /// True if one of the keys may be the one that a token names.
    pub(super) fn has(&self, id: Option<&str>) -> bool {
        self.iter().any(|key| key.may_be(id))
    }

    /// How many keys there are.
    pub const fn len(&self) -> usize {
        self.0.len()
    }

    /// True if nobody can sign.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Key> {
        self.0.iter()
    }
}

/// Why keys can't be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum KeyError {
    /// A document without a supported signing key.
    #[error("no supported signing key: RSA (2048 bits or more), P-256, P-384, Ed25519 or HS256")]
    NoneUsable,
    /// A secret that can be guessed.
    #[error("HS256 secret must be at least {SECRET_LEN_MIN} bytes")]
    ShortSecret,
    /// A document with more keys than an issuer needs.
    #[error("JWKS document has more than {KEYS_MAX} keys")]
    TooMany,
    /// Neither a supported public key in PEM nor a JWKS document.
    #[error("not a JWKS document (JSON with a `keys` array) or a supported PEM public key")]
    Unreadable,
}
