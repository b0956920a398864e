//! The admin and metrics listeners: liveness, readiness and metrics over HTTP.
//!
//! | path | answers |
//! |---|---|
//! | `/livez` | 200 while the process lives |
//! | `/readyz` | 200 when it serves; 503 while it opens, drains, or lacks a required source |
//! | `/readyz/{source}` | the same for `database`, `documents`, `tokens` or `certificate` alone |
//! | `/metrics` | OpenMetrics text |
//! | `/queries` | the statistics and SQL of each live query, costliest first |
//! | `PUT /reload` | applies the configuration file, and reports the changes or the problems |
//! | `PUT /webhooks/{name}/skip` | replaces that webhook's failing request with a gap |
//!
//! It runs on a thread of its own, so it answers when everything else is busy, and it ends with
//! the process. Details are for those who ask this machine directly: a request that came through
//! a proxy gets the status alone, and a `Host` that isn't this machine's, as of a page that
//! rebinds its name, nothing. Connections are few and short: beyond
//! [`CONNECTIONS_MAX`] they wait to be accepted, and each is closed after [`CONNECTION_AGE_MAX`],
//! so that waiting ends.

mod answer;
mod ready_metric;
mod status;

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use prometheus_client::registry::Registry;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use answer::Answers;
pub(crate) use ready_metric::ReadyMetric;
pub(crate) use status::{Parts, ReloadRequest, Status};

use crate::reload::RELOAD_TIMEOUT;

/// Probes and a few scrapers at once.
const CONNECTIONS_MAX: usize = 64;

/// Longer than a scrape takes, shorter than a probe's patience.
const CONNECTION_AGE_MAX: Duration = Duration::from_secs(10);

/// A head is a few hundred bytes on loopback.
const HEAD_TIMEOUT: Duration = Duration::from_secs(5);

/// The smallest buffer that hyper takes; heads beyond it are refused.
const HEAD_BYTES_MAX: usize = 8192;

/// After an accept failed for want of descriptors, others need a moment to give some back.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Who a listener is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    /// Operators on this machine, who also get readiness details and admin actions.
    Local,
    /// Probes and scrapers on other machines.
    Remote,
}

/// Listens on `address` from a thread of its own; returns where.
pub(crate) fn start(
    address: SocketAddr,
    audience: Audience,
    status: Arc<Status>,
    registry: Arc<Mutex<Registry>>,
) -> io::Result<SocketAddr> {
    let listener = std::net::TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    let address = listener.local_addr()?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let answers = Answers {
        audience,
        status,
        registry,
    };
    std::thread::Builder::new()
        .name("admin".to_owned())
        .spawn(move || {
            runtime.block_on(async {
                match TcpListener::from_std(listener) {
                    Ok(listener) => accept(listener, answers).await,
                    Err(error) => tracing::error!("admin listener failed: {error}"),
                }
            });
        })?;
    Ok(address)
}

async fn accept(listener: TcpListener, answers: Answers) {
    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let answers = Arc::new(answers);
    loop {
        let place = places.clone().acquire_owned().await;
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let answers = answers.clone();
        tokio::spawn(async move {
            let _place = place;
            let is_reloading = AtomicBool::new(false);
            let mut connection = pin!(converse(stream, &answers, &is_reloading));
            // Whoever asked may leave or stall; nothing depends on the answer.
            if timeout(CONNECTION_AGE_MAX, &mut connection).await.is_err()
                && is_reloading.load(Ordering::Relaxed)
            {
                let _ = timeout(RELOAD_TIMEOUT, connection).await;
            }
        });
    }
}

async fn converse(
    stream: TcpStream,
    answers: &Answers,
    is_reloading: &AtomicBool,
) -> hyper::Result<()> {
    let service = service_fn(|request| async move {
        if answers.is_reload(&request) {
            is_reloading.store(true, Ordering::Relaxed);
            return Ok(answers.reload().await);
        }
        Ok::<_, Infallible>(answers.answer(&request))
    });
    http1::Builder::new()
        // A scraper that reused the connection could have it closed under a request, at its age.
        .keep_alive(false)
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .max_buf_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), service)
        .await
}
