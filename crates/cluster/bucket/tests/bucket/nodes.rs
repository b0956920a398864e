//! Nodes that start, lag and hint to each other.

use std::sync::Arc;
use std::time::Duration;

use bucket::{BucketStore, Config, Peers};
use documents::{Action, Store, Which};
use feed::{Next, Outlet, Scope};
use testkit::process::wait_for;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use wire::GapReason;

use crate::faulty::Faulty;
use crate::support::*;

#[test]
fn nodes_that_start_together_agree_on_one_world() {
    let objects = memory();
    let worlds = concurrently(8, |_| node(&objects).start());
    assert!(worlds.iter().all(|world| *world == worlds[0]));
    assert_eq!(names(&objects, "logs").len(), 1);
}

#[test]
fn new_and_lagging_nodes_resume_cursors_from_a_checkpoint_after_the_log_is_pruned() {
    let mut config = Config {
        checkpoint_every: 100,
        log_retention: Duration::ZERO,
        ..Config::default()
    };
    config.bounds.ring_len = 64;
    let objects = memory();
    let [writer, lagging] = [(); 2].map(|()| node_with(&objects, config));
    let written: Vec<_> = (0..110)
        .map(|it| writer.put(&format!("/{it}.md"), "x"))
        .collect();
    wait_for("the log to be pruned", || {
        names(&objects, "logs").len() == 1
    });

    let (faulty, counted) = Faulty::wrap(&objects);
    let new = node_with(&counted, config);
    assert_eq!(faulty.take_counts().gets, 2, "the head and the checkpoint");
    let expected = writer.changes(&written[50].cursor).unwrap();
    assert_eq!(expected.len(), 59);
    for store in [new, lagging] {
        assert_eq!(store.changes(&written[50].cursor).unwrap(), expected);
        assert_eq!(store.changes(&written[10].cursor), Err(GapReason::TooOld));
        assert_eq!(store.body("/3.md"), "x");
    }
}

#[test]
fn retention_deletes_objects_and_a_stale_node_reads_the_newer_version() {
    let objects = memory();
    let writer = node(&objects);
    writer.put("/a.md", "old");
    let stale = node(&objects);
    let mut write = request(Action::Publish, "/a.md", "new");
    write.metadata.push(("retention".into(), "1".into()));
    writer.send(&write).unwrap();
    wait_for("the old version to be deleted", || {
        names(&objects, "versions").len() == 1
    });
    assert_eq!(
        stale.fetch(&path("/a.md"), Which::Current).unwrap().body,
        "new"
    );
}

#[test]
fn the_backstop_poll_announces_changes_without_hints() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    let objects = memory();
    let opening = BucketStore::open(bucket::Bucket::new(objects.clone()), Config::default());
    let watched = runtime.block_on(opening).unwrap();
    let subscribed = watched
        .feed()
        .subscribe(Scope::Prefix("/".into()), None, &Outlet::new());
    let written = node(&objects).put("/a.md", "a");
    runtime.block_on(async { tokio::time::sleep(Duration::from_millis(5_100)).await });
    assert!(
        matches!(subscribed.unwrap().next(), Next::Change(it) if it.cursor() == written.cursor)
    );
}

fn listen(store: &BucketStore, peers: Vec<String>) -> std::net::SocketAddr {
    RUNTIME.block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(
            Peers::new(store.clone())
                .await
                .unwrap()
                .run(listener, peers),
        );
        address
    })
}

#[test]
fn a_hint_makes_a_peer_catch_up() {
    let objects = memory();
    let (writer, reader) = (node(&objects), node(&objects));
    let port = listen(&reader, Vec::new()).port();
    listen(&writer, vec![format!("localhost:{port}")]);
    // Without subscribers, only a hint makes the reader look within a minute.
    for version in 0..3 {
        let written = writer.put("/a.md", &version.to_string());
        wait_for("the hint", || reader.feed().head() == written.cursor);
        let fetched = reader.fetch(&path("/a.md"), Which::Current).unwrap();
        assert_eq!(fetched.info.version, written.version);
    }
}

#[test]
fn a_peer_without_the_shared_certificate_is_rejected() {
    use object_store::ObjectStoreExt;
    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject;

    let objects = memory();
    let address = listen(&node(&objects), Vec::new());
    let error = RUNTIME.block_on(async {
        let pem = objects.get(&"peer-certificate.pem".into()).await.unwrap();
        let certificate = CertificateDer::from_pem_slice(&pem.bytes().await.unwrap());
        let mut roots = rustls::RootCertStore::empty();
        roots.add(certificate.unwrap()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = rustls::ClientConfig::builder_with_provider(provider);
        let builder = builder.with_safe_default_protocol_versions().unwrap();
        let config = builder.with_root_certificates(roots).with_no_client_auth();
        let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
        let stream = tokio::net::TcpStream::connect(address).await.unwrap();
        let name = "peer.tidings.invalid".try_into().unwrap();
        connector.connect(name, stream).await?.read_u8().await
    });
    assert!(
        error
            .unwrap_err()
            .to_string()
            .contains("CertificateRequired")
    );
}
