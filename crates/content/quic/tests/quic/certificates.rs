//! The certificate that is made on the first run, and one that is read again.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use crate::world::{World, certificate, limits};
use jiff::Timestamp;
use quic::Certificate;
use wire::{Status, Verb};

#[test]
fn the_first_run_makes_a_certificate_and_the_next_one_keeps_it() {
    let dir = tempfile::tempdir().unwrap();
    let first = certificate(dir.path());
    assert_eq!(certificate(dir.path()).leaf(), first.leaf());
    let mode = fs::metadata(dir.path().join("key.pem"))
        .unwrap()
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
}

#[test]
fn half_a_pair_is_made_anew_and_strange_files_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let first = certificate(dir.path());
    fs::remove_file(dir.path().join("cert.pem")).unwrap();
    assert_ne!(certificate(dir.path()).leaf(), first.leaf());

    let (cert, key) = (dir.path().join("cert.pem"), dir.path().join("key.pem"));
    let other = tempfile::tempdir().unwrap();
    certificate(other.path());
    fs::copy(other.path().join("key.pem"), &key).unwrap();
    let mixed = Certificate::load(&cert, &key).unwrap_err();
    assert_eq!(
        mixed.to_string(),
        "invalid TLS certificate or private key (no certificate in the chain belongs to the key; \
         use the pair from one renewal)"
    );
    fs::write(&cert, "no certificate").unwrap();
    assert!(Certificate::load_or_create(&cert, &key, Timestamp::now()).is_err());
}

#[test]
fn a_run_that_broke_off_between_the_two_files_is_made_up_for() {
    let dir = tempfile::tempdir().unwrap();
    certificate(dir.path());
    let (cert, key) = (dir.path().join("cert.pem"), dir.path().join("key.pem"));
    fs::remove_file(&key).unwrap();
    // The key can be written and the certificate can't.
    let in_the_way = dir.path().join("cert.pem.new");
    fs::create_dir(&in_the_way).unwrap();
    assert!(Certificate::load_or_create(&cert, &key, Timestamp::now()).is_err());
    assert!(key.exists());
    fs::remove_dir(&in_the_way).unwrap();
    certificate(dir.path());
}

#[tokio::test]
async fn a_reload_changes_the_next_handshake_and_no_open_connection() {
    let world = World::open(limits()).await;
    let client = world.dial().await;
    let mut watch = client.watch("/").await;
    let before = world.certificate.leaf();
    fs::write(world.dir.path().join("cert.pem"), "broken").unwrap();
    assert!(world.certificate.reload().is_err());
    assert_eq!(world.certificate.leaf(), before);

    let other = tempfile::tempdir().unwrap();
    certificate(other.path());
    for name in ["cert.pem", "key.pem"] {
        fs::copy(other.path().join(name), world.dir.path().join(name)).unwrap();
    }
    world.certificate.reload().unwrap();
    assert_ne!(world.certificate.leaf(), before);
    // It trusts the leaf in force alone.
    let late = world.dial().await;
    assert_eq!(late.get(Verb::Fetch, "/health").await.status, Status::Ok);
    world.publish("/a.md", "x").await;
    watch.event().await;
    assert_eq!(client.get(Verb::Fetch, "/health").await.status, Status::Ok);
}
