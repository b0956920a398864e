//! Finds the primary among the hosts of a URL.
//!
//! A host that has frozen accepts connections, and never responds. So each has only a head start:
//!
//! ```text
//! 0 s   db1 was the last primary, and is tried first
//! 2 s   it is silent, so db2 is tried too: a standby
//! 3 s   db1 is still silent, so db2 is asked again: it has been promoted, and is chosen
//! ```

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use mutex::lock;
use tokio::time::{sleep, timeout};

use super::address::Address;
use super::connection::Connection;
use super::handshake::{Standing, log_in};
use crate::failure::Failure;
use crate::reader::Malformed;

/// A working server responds sooner, even from another continent.
const HEAD_START: Duration = Duration::from_secs(2);

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A backend needs a moment to exit and free its place.
const EXIT_PAUSE: Duration = Duration::from_millis(100);

const TOO_MANY_CONNECTIONS: &str = "53300";

/// Connects to a primary, or else to a read-only server or a standby.
pub(crate) async fn connect(
    address: &Address,
    parameters: &[(&str, &str)],
) -> Result<Connection, Failure> {
    let last_primary = lock(&address.logins.last_primary).clone();
    let mut hosts = address.hosts.iter();
    let first = hosts.position(|host| Some(host) == last_primary.as_ref());
    let first = first.unwrap_or(0);
    match choose(address, first, parameters).await {
        // Idle connections must not keep out the change stream, or a pool that has none.
        Err(failure) if failure.code == TOO_MANY_CONNECTIONS && address.logins.close_idle() => {
            sleep(EXIT_PAUSE).await;
            choose(address, first, parameters).await
        }
        result => result,
    }
}

/// Like [`connect`], but starts with the host at the index `first`.
pub(crate) async fn choose(
    address: &Address,
    first: usize,
    parameters: &[(&str, &str)],
) -> Result<Connection, Failure> {
    let attempt = async |index: usize, is_retry: bool| {
        if is_retry {
            sleep(RETRY_PAUSE).await;
        }
        let outcome = log_in(address, &address.hosts[index], parameters).await;
        (index, is_retry, outcome)
    };
    let mut untried = (0..address.hosts.len()).filter(|index| *index != first);
    let mut attempts = FuturesUnordered::from_iter([attempt(first, false)]);
    let mut unanswered = address.hosts.len();
    let mut result: Result<(Standing, Connection), Failure> = Err(Malformed.into());
    while unanswered > 0 {
        let Ok(Some((index, is_retry, outcome))) = timeout(HEAD_START, attempts.next()).await
        else {
            attempts.extend(untried.next().map(|index| attempt(index, false)));
            continue;
        };
        unanswered -= usize::from(!is_retry);
        attempts.extend(untried.next().map(|index| attempt(index, false)));
        match outcome {
            Ok((Standing::Primary, connection)) => {
                *lock(&address.logins.last_primary) = Some(address.hosts[index].clone());
                return Ok(connection);
            }
            Ok((standing, connection)) => {
                attempts.push(attempt(index, true));
                if !matches!(result, Ok((best, _)) if best > standing) {
                    result = Ok((standing, connection));
                }
            }
            Err(failure) => result = result.or(Err(failure)),
        }
    }
    result.map(|(_, connection)| connection)
}
