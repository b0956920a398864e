//! The issuer of JSON web tokens: its keys, read at the start and again while the server runs.
//!
//! Configured keys and a JWKS file must be readable at start-up. A JWKS URL is fetched in the
//! background, so that start-up does not depend on the provider; until then its tokens get a
//! temporary error. The document is fetched again every [`RENEWAL`] and when a token names an
//! unknown key. A failure keeps the previous keys, is logged once and shows in readiness.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use auth::jwt::{Expected, Keys, Verifier};
use client::Trust;
use client::http::HttpUrl;
use commands::stderr::say;
use http_body_util::Full;
use hyper::header::{ACCEPT, LOCATION};
use hyper::{Request, StatusCode};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use web::WebTokens;

use crate::admin::Status;
use crate::config::Jwt;

/// Issuers announce a key some minutes before they sign with it.
const RENEWAL: Duration = Duration::from_secs(5 * 60);

/// The pause after a failed fetch or one that a token caused, so that forged tokens cannot flood
/// the provider.
const PAUSE: Duration = Duration::from_secs(5);

/// Enough for a change of scheme, of host and of a trailing slash.
const REDIRECTS_MAX: usize = 5;

const UNRESTRICTED: &str = "set `auth.issuer` or `auth.audience`, because a provider may sign \
                            other applications' tokens with the same keys";

/// An issuer that is slower than this is asked again later.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// A document of the most keys that are taken has some tens of KiB.
const DOCUMENT_LEN_MAX: usize = 1 << 20;

/// Who issues tokens.
pub(super) struct Issuer {
    pub(super) tokens: WebTokens,
    source: Option<Source>,
    /// The keys come from a URL, and neither the issuer nor the audience is checked.
    is_unrestricted: bool,
}

/// Where keys that may change come from.
#[derive(Clone, Debug)]
enum Source {
    File(PathBuf),
    Url(HttpUrl),
}

impl Issuer {
    /// Reads what must be there at the start; `None` if no key is configured. Blocks on the disk.
    pub(super) fn open(jwt: &Jwt) -> anyhow::Result<Option<Self>> {
        let mut own = Keys::default();
        if let Some(secret) = &jwt.secret {
            own = own.and(Keys::from_secret(secret.as_bytes()).context("auth.jwt_secret")?);
            if let Some(trimmed) = secret.trimmed() {
                own = own.and(Keys::from_secret(trimmed).context("auth.jwt_secret")?);
            }
        }
        if let Some(path) = &jwt.public_key {
            let place = || format!("auth.jwt_public_key {}", path.display());
            let pem = fs::read(path).with_context(place)?;
            if String::from_utf8_lossy(&pem).matches("-----BEGIN").count() > 1 {
                say!(
                    "warning: only the first key in {} is used; `auth.jwks` accepts several",
                    place()
                );
            }
            let keys = Keys::parse_pem(&pem).map_err(anyhow::Error::msg);
            own = own.and(keys.with_context(place)?);
        }
        let source = jwt.jwks.as_deref().map(Source::parse);
        if own.is_empty() && source.is_none() {
            return Ok(None);
        }
        let expected = Expected {
            audience: jwt.audience.clone(),
            issuer: jwt.issuer.clone(),
        };
        let verifier = Verifier::new(own, expected);
        if source.is_some() {
            verifier.start_fetch();
        }
        if let Some(Source::File(path)) = &source {
            let keys = read(path).with_context(|| format!("auth.jwks {}", path.display()))?;
            verifier.rotate(keys);
        }
        let tokens = WebTokens {
            verifier: Arc::new(verifier),
            unknown_key: Arc::new(Notify::new()),
        };
        let is_unrestricted = matches!(source, Some(Source::Url(_)))
            && jwt.audience.is_none()
            && jwt.issuer.is_none();
        if is_unrestricted {
            say!("warning: RSA keys from the `auth.jwks` URL will be ignored; {UNRESTRICTED}");
        }
        Ok(Some(Self {
            tokens,
            source,
            is_unrestricted,
        }))
    }

    /// What readiness reports before the first fetch.
    pub(super) fn initial_problem(&self) -> Option<String> {
        matches!(self.source, Some(Source::Url(_))).then(|| "fetching the keys".to_owned())
    }

    /// Takes the keys anew for as long as the server runs. Cancel-safe.
    pub(super) async fn follow(self, status: Arc<Status>) {
        let Some(source) = &self.source else {
            return;
        };
        let mut last = None;
        let mut is_on_demand = false;
        loop {
            let refreshed = self.refresh(source).await;
            let has_failed = refreshed.is_err();
            let problem = refreshed.unwrap_or_else(|error| Some(format!("{error:#}")));
            match &problem {
                _ if problem == last => {}
                None => tracing::info!("loaded the JWKS document"),
                Some(problem) => tracing::warn!("cannot use the JWKS document: {problem}"),
            }
            status.issuer(problem.clone());
            last = problem;
            if has_failed || is_on_demand {
                sleep(PAUSE).await;
            }
            if !has_failed {
                is_on_demand = timeout(RENEWAL, self.tokens.unknown_key.notified())
                    .await
                    .is_ok();
            }
        }
    }

    /// Fetches and installs the keys. Returns the reason if none of them may be used.
    async fn refresh(&self, source: &Source) -> anyhow::Result<Option<String>> {
        self.tokens.verifier.start_fetch();
        let mut keys = source.keys().await?;
        if self.is_unrestricted {
            keys.remove_rsa();
        }
        let is_unusable = keys.is_empty();
        self.tokens.verifier.rotate(keys);
        Ok(is_unusable.then(|| format!("it has only RSA keys; {UNRESTRICTED}")))
    }
}

impl Source {
    fn parse(text: &str) -> Self {
        text.parse()
            .map_or_else(|_| Self::File(text.into()), Self::Url)
    }

    async fn keys(&self) -> anyhow::Result<Keys> {
        match self {
            Self::File(path) => {
                let place = path.clone();
                let read = tokio::task::spawn_blocking(move || read(&place)).await?;
                read.with_context(|| path.display().to_string())
            }
            Self::Url(url) => timeout(FETCH_TIMEOUT, fetch(url))
                .await
                .with_context(|| format!("{url}: timed out after {FETCH_TIMEOUT:?}"))?
                .with_context(|| url.to_string()),
        }
    }
}

fn read(path: &PathBuf) -> anyhow::Result<Keys> {
    Ok(Keys::from_jwks(&fs::read(path)?)?)
}

async fn fetch(url: &HttpUrl) -> anyhow::Result<Keys> {
    let mut url = url.clone();
    for _ in 0..=REDIRECTS_MAX {
        let request =
            Request::builder().header(ACCEPT, "application/jwk-set+json, application/json");
        let response = url
            .send(request.body(Full::default())?, Trust::Roots, |_, _| {})
            .await?;
        let status = response.status();
        if status.is_redirection()
            && let Some(location) = response.headers().get(LOCATION)
        {
            let target = url.redirect(location.to_str()?);
            url =
                target.with_context(|| format!("invalid or insecure redirect to {location:?}"))?;
            continue;
        }
        anyhow::ensure!(status == StatusCode::OK, "unexpected status {status}");
        return Ok(Keys::from_jwks(
            &url.body(response, DOCUMENT_LEN_MAX).await?,
        )?);
    }
    anyhow::bail!("more than {REDIRECTS_MAX} redirects")
}

#[cfg(test)]
mod tests {
    use auth::jwt::TokenError;
    use jiff::Timestamp;
    use jsonwebtoken::{EncodingKey, Header, jwk::Jwk};

    use super::*;

    const FIRST: &[u8] = b"the first secret of this issuer.";
    const SECOND: &[u8] = b"the second secret of this issuer";

    /// A JWKS document with the key that goes with `secret`, and a token that it signed.
    fn issued(secret: &[u8]) -> (String, String) {
        auth::jwt::install_crypto();
        let id = String::from_utf8_lossy(secret).into_owned();
        let key = EncodingKey::from_secret(secret).unwrap();
        let mut jwk = Jwk::from_encoding_key(&key, jsonwebtoken::Algorithm::HS256).unwrap();
        jwk.common.key_id = Some(id.clone());
        let header = Header {
            kid: Some(id),
            ..Header::default()
        };
        let claims = serde_json::json!({ "exp": 9_999_999_999_u64 });
        let token = jsonwebtoken::encode(&header, &claims, &key).unwrap();
        (serde_json::json!({ "keys": [jwk] }).to_string(), token)
    }

    #[tokio::test(start_paused = true)]
    async fn a_token_of_an_unknown_key_has_the_keys_read_again() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keys.json");
        let ((old_keys, old), (new_keys, new)) = (issued(FIRST), issued(SECOND));
        fs::write(&path, old_keys).unwrap();
        let jwt = Jwt {
            jwks: Some(path.display().to_string()),
            ..Jwt::default()
        };
        let issuer = Issuer::open(&jwt).unwrap().unwrap();
        let WebTokens {
            verifier,
            unknown_key,
        } = issuer.tokens.clone();
        let following = tokio::spawn(issuer.follow(Arc::default()));
        let judge = |token| verifier.verify(token, Timestamp::now()).map(drop);
        assert_eq!(judge(&old), Ok(()));
        assert_eq!(judge(&new), Err(TokenError::UnknownKey));
        fs::write(&path, new_keys).unwrap();
        unknown_key.notify_one();
        sleep(PAUSE * 2).await;
        assert_eq!(judge(&new), Ok(()));
        assert_eq!(judge(&old), Err(TokenError::UnknownKey));
        fs::write(&path, "[]").unwrap();
        sleep(RENEWAL * 2).await;
        assert_eq!(judge(&new), Ok(()), "what was in force stays");
        following.abort();
    }

    #[test]
    fn without_a_key_there_is_no_issuer_and_a_bad_one_is_named() {
        assert!(Issuer::open(&Jwt::default()).unwrap().is_none());
        let missing = Jwt {
            public_key: Some("nowhere.pem".into()),
            ..Jwt::default()
        };
        let error = Issuer::open(&missing).err().unwrap();
        assert!(
            format!("{error:#}").contains("auth.jwt_public_key nowhere.pem"),
            "{error:#}"
        );
    }
}
