//! NATS as hosted services run it: TLS before the greeting, user JWTs and tiered limits.

use std::fs;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use bus::Bus;
use nkeys::KeyPair;
use serde_json::{Value, json};
use testkit::nats::Nats;
use testkit::tcp::Link;

use crate::config;

#[tokio::test]
async fn a_server_that_expects_tls_first_is_reached_and_its_certificate_verified() {
    testkit::needs!("nats");
    let directory = tempfile::tempdir().unwrap();
    let [certificate, key, other] =
        ["cert", "key", "other"].map(|name| directory.path().join(name));
    let generate = || rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let identity = generate();
    fs::write(&certificate, identity.cert.pem()).unwrap();
    fs::write(&key, identity.signing_key.serialize_pem()).unwrap();
    fs::write(&other, generate().cert.pem()).unwrap();
    let tls = format!(
        "tls {{ cert_file: \"{}\", key_file: \"{}\", handshake_first: true }}",
        certificate.display(),
        key.display()
    );
    let nats = Nats::start_with(1, &tls);

    let mut trusting = config(&nats.url(), "t");
    let mut distrusting = trusting.clone();
    trusting.tlsca = Some(certificate);
    distrusting.tlsca = Some(other);
    let (bus, refused) = tokio::join!(Bus::connect(&trusting), Bus::connect(&distrusting));
    bus.unwrap().probe().await.unwrap();
    let error = refused.unwrap_err().to_string();
    assert!(error.contains("bus.tlsca"), "{error}");
}

fn jwt(issuer: &KeyPair, subject: &KeyPair, nats: &Value) -> String {
    let encode = |value: Value| BASE64_URL_SAFE_NO_PAD.encode(value.to_string());
    let header = encode(json!({ "typ": "JWT", "alg": "ed25519-nkey" }));
    let claims = json!({ "iss": issuer.public_key(), "sub": subject.public_key(), "nats": nats });
    let signed = format!("{header}.{}", encode(claims));
    let signature = BASE64_URL_SAFE_NO_PAD.encode(issuer.sign(signed.as_bytes()).unwrap());
    format!("{signed}.{signature}")
}

/// A server in operator mode. `account` has 8 MiB for streams with one replica, and no memory.
fn operated(account: &KeyPair) -> Nats {
    let operator = KeyPair::new_operator();
    let system = KeyPair::new_account();
    let tier = json!({ "disk_storage": 8 << 20, "streams": -1, "max_bytes_required": true });
    let limits = json!({
        "subs": -1, "data": -1, "payload": -1, "conn": -1, "tiered_limits": { "R1": tier },
    });
    let claims = json!({ "type": "account", "version": 2, "limits": limits });
    let settings = format!(
        "operator: {:?}\nsystem_account: {system_key}\nresolver: MEMORY\n\
         resolver_preload {{ {system_key}: {:?}, {}: {:?} }}",
        jwt(
            &operator,
            &operator,
            &json!({ "type": "operator", "version": 2 })
        ),
        jwt(
            &operator,
            &system,
            &json!({ "type": "account", "version": 2 })
        ),
        account.public_key(),
        jwt(&operator, account, &claims),
        system_key = system.public_key(),
    );
    Nats::start_with(1, &settings)
}

fn credentials(account: &KeyPair, user: &KeyPair) -> String {
    let claims = json!({ "type": "user", "version": 2, "subs": -1, "data": -1, "payload": -1 });
    format!(
        "-----BEGIN NATS USER JWT-----\r\n{}\r\n------END NATS USER JWT------\r\n\r\n\
         Keep the seed secret.\n\n\
         -----BEGIN USER NKEY SEED-----\n{}\n------END USER NKEY SEED------\n",
        jwt(account, user, &claims),
        user.seed().unwrap()
    )
}

#[tokio::test]
async fn a_renewed_credentials_file_is_used_for_the_next_connection() {
    testkit::needs!("nats");
    let account = KeyPair::new_account();
    let nats = operated(&account);
    let link = Link::to(nats.addresses()[0]);
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut config = config(&format!("nats://{}", link.address()), "t");
    config.creds = Some(file.path().to_owned());
    let error = Bus::connect(&config).await.unwrap_err().to_string();
    assert!(error.contains("bus.creds: read"), "{error}");

    fs::write(&file, credentials(&account, &KeyPair::new_user())).unwrap();
    let bus = Bus::connect(&config).await.unwrap();
    assert_eq!(bus.measure_quotas().await.unwrap()[1].limit, Some(8 << 20));

    let renewed = KeyPair::new_user();
    fs::write(&file, credentials(&account, &renewed)).unwrap();
    link.cut();
    link.restore();
    let mut polls = tokio::time::interval(Duration::from_millis(50));
    while bus.probe().await.is_err() {
        polls.tick().await;
    }
    let connections = nats.monitor(0, "/connz?auth=true").unwrap();
    assert!(connections.contains(&renewed.public_key()), "{connections}");
}

#[tokio::test]
async fn an_nkey_seed_authenticates() {
    testkit::needs!("nats");
    let user = KeyPair::new_user();
    let users = format!(
        "authorization {{ users: [{{ nkey: {} }}] }}",
        user.public_key()
    );
    let nats = Nats::start_with(1, &users);
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, user.seed().unwrap() + "\n").unwrap();
    let mut config = config(&nats.url(), "t");
    assert!(Bus::connect(&config).await.is_err());
    config.nkey = Some(file.path().to_owned());
    Bus::connect(&config).await.unwrap().probe().await.unwrap();
}
