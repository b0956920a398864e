//! What an orchestrator needs: probes from other machines, and certificates that change in place.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use testkit::process::{ask, free_tcp_port, wait_for};

use crate::behind_proxy::{Connection, PROXIED};
use crate::web_callers::start;

const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");

#[test]
fn remote_probes_get_status_and_metrics_but_no_admin_action() {
    let dir = tempfile::tempdir().unwrap();
    let metrics = free_tcp_port();
    let config = format!(
        "[serve]\nmetrics = '{metrics}'\n[limits.web]\nrate_per_second = 1\nrate_burst = 1\n"
    );
    let server = start(&dir, &config);
    for (address, request, expected) in [
        (server.http(), "GET /livez", "200"),
        (server.http(), "GET /readyz", "200"),
        (server.http(), "HEAD /readyz", "200"),
        (server.http(), "GET /metrics", "404"),
        (metrics, "GET /livez", "200"),
        (metrics, "GET /readyz/tokens", "200"),
        (metrics, "GET /metrics", "200"),
        (metrics, "PUT /build/v2", "405"),
    ] {
        for headers in [PROXIED, "host: 192.0.2.7:9310\r\n", "host: localhost\r\n"] {
            let head = Connection::open(address).send(request, headers);
            assert_eq!(&head[9..12], expected, "{request} {headers}");
        }
    }
    for address in [server.http(), metrics] {
        assert_eq!(ask(address, "GET", "/readyz", "", "").unwrap().1, "ready\n");
    }
}

#[test]
fn a_draining_server_is_alive_but_not_ready_on_its_http_port() {
    let dir = tempfile::tempdir().unwrap();
    let config = "[limits.web]\nclosing_step_ms = 1000\nclosing_window_max_ms = 600000\n";
    let server = start(&dir, config);
    let _streams = [(); 100].map(|()| {
        let mut connection = Connection::open(server.http());
        connection.send("GET /v1/watch?scope=/", PROXIED);
        connection
    });
    server.signal("TERM");
    let status = |path| server.web("GET", path, "", "").unwrap().0;
    wait_for("readiness to fail", || status("/readyz") == 503);
    assert_eq!(status("/livez"), 200);
}

#[test]
fn the_health_command_succeeds_only_while_the_server_is_ready() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = start(&dir, "");
    let health = |admin: std::net::SocketAddr| {
        let mut command = Command::new(TIDINGS);
        command.env("TIDINGS_SERVE_ADMIN", admin.to_string());
        command.arg("health").output().unwrap().status.code()
    };
    assert_eq!(health(server.admin()), Some(0));
    server.stop();
    assert_eq!(health(server.admin()), Some(1));
    let not_ready = |_: &str| crate::web_callers::answer("503 Service Unavailable", "");
    let (starting, _requests) = crate::web_callers::back_end(not_ready);
    assert_eq!(health(starting), Some(1));
}

#[test]
fn a_certificate_behind_a_swapped_link_is_reloaded_without_a_signal() {
    let dir = tempfile::tempdir().unwrap();
    let current = dir.path().join("current");
    let issue = |year: i32| {
        let (version, link) = (dir.path().join(year.to_string()), dir.path().join("next"));
        let key = rcgen::KeyPair::generate().unwrap();
        let mut params = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        fs::create_dir(&version).unwrap();
        fs::write(version.join("crt"), params.self_signed(&key).unwrap().pem()).unwrap();
        fs::write(version.join("key"), key.serialize_pem()).unwrap();
        symlink(&version, &link).unwrap();
        fs::rename(&link, &current).unwrap();
        params.not_after.unix_timestamp().to_string()
    };
    let old_expiry = issue(2100);
    let path = current.display();
    let config = format!("[serve]\ncertificate = '{path}/crt'\ncertificate_key = '{path}/key'\n");
    let server = start(&dir, &config);
    let metrics = || server.admin_get("/metrics").unwrap().1;
    assert!(metrics().contains(&old_expiry));
    let new_expiry = issue(2101);
    wait_for("the new certificate", || metrics().contains(&new_expiry));
}
