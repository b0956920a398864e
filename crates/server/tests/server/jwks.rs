//! Sign-in with keys from an identity provider's JWKS URL.

use std::sync::{Arc, Mutex};

use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::process::{ServerProcess, wait_for};

use crate::web_callers::{answer, back_end, in_an_hour, start, subscribe};

/// A server, and a provider that publishes one RSA key behind a redirect.
struct Deployment {
    server: ServerProcess,
    key: EncodingKey,
    /// The id of the published key; the provider is down without one.
    kid: Arc<Mutex<Option<&'static str>>>,
    _dir: TempDir,
}

impl Deployment {
    fn start(config: &str, kid: Option<&'static str>) -> Self {
        auth::jwt::install_crypto();
        let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap();
        let key = EncodingKey::from_rsa_pem(pair.serialize_pem().as_bytes()).unwrap();
        let jwk = json!(Jwk::from_encoding_key(&key, Algorithm::RS256).unwrap());
        let kid = Arc::new(Mutex::new(kid));
        let published = kid.clone();
        let (address, _) = back_end(move |request| {
            let path = request.split(' ').nth(1).unwrap();
            match (path, *published.lock().unwrap()) {
                _ if !request.contains("user-agent: tidings/") => answer("403 Forbidden", ""),
                ("/jwks/", _) => answer("302 Found\r\nlocation: /keys/", ""),
                ("/keys/", Some(kid)) => {
                    let key = json!({"kty": "RSA", "kid": kid, "n": jwk["n"], "e": jwk["e"]});
                    answer("200 OK", &json!({ "keys": [key] }).to_string())
                }
                _ => answer("503 Service Unavailable", ""),
            }
        });
        let dir = tempfile::tempdir().unwrap();
        let config = format!("[auth]\njwks = \"http://{address}/jwks/\"\n{config}\n");
        Self {
            server: start(&dir, &config),
            key,
            kid,
            _dir: dir,
        }
    }

    fn sign(&self, kid: &str, mut claims: Value) -> String {
        claims["exp"] = in_an_hour().into();
        let mut header = Header::new(Algorithm::RS256);
        header.kid = Some(kid.to_owned());
        jsonwebtoken::encode(&header, &claims, &self.key).unwrap()
    }

    fn status(&self, token: &str) -> u16 {
        self.server.web("GET", "/v1/whoami", token, "").unwrap().0
    }

    /// The first status that is not a temporary refusal.
    fn final_status(&self, token: &str) -> u16 {
        let mut status = 503;
        wait_for("a final status", || {
            status = self.status(token);
            status != 503
        });
        status
    }
}

#[test]
fn an_outage_or_a_key_rotation_signs_nobody_out() {
    let config = "issuer = 'id'\njwt_secret = 'a shared secret beside the JWKS URL'";
    let site = Deployment::start(config, None);
    site.server
        .expect_warnings(&["cannot use the JWKS document", "JWTs were all rejected"]);
    let [first, second] = ["1", "2"].map(|kid| site.sign(kid, json!({"iss": "id"})));
    assert_eq!(site.server.admin_get("/readyz/issuer").unwrap().0, 503);
    assert_eq!(site.status(&first), 503);
    let frames = subscribe(&site.server, &first, "/");
    assert!(frames.contains(r#""retry":true"#), "{frames}");

    *site.kid.lock().unwrap() = Some("1");
    assert_eq!(site.final_status(&first), 200);
    *site.kid.lock().unwrap() = Some("2");
    assert_eq!(site.final_status(&second), 200);
    assert_eq!(site.final_status(&first), 401);
}

#[test]
fn a_token_must_name_one_of_the_audiences() {
    let site = Deployment::start("audience = ['web', 'mobile']", Some("1"));
    for (claims, status) in [
        (json!({"aud": "mobile"}), 200),
        (json!({"client_id": "web"}), 200),
        (json!({"aud": "other", "client_id": "web"}), 401),
        (json!({}), 401),
    ] {
        assert_eq!(
            site.final_status(&site.sign("1", claims.clone())),
            status,
            "{claims}"
        );
    }
}

#[test]
fn rsa_keys_from_a_url_require_an_issuer_or_an_audience() {
    let site = Deployment::start("", Some("1"));
    site.server
        .expect_warnings(&["it has only RSA keys", "JWTs were all rejected"]);
    assert_eq!(site.final_status(&site.sign("1", json!({}))), 401);
    wait_for("readiness to name the fix", || {
        let (status, body) = site.server.admin_get("/readyz/issuer").unwrap();
        status == 503 && body.contains("auth.audience")
    });
}
