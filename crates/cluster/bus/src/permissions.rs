//! Records what NATS has not permitted, so that it is not mistaken for an outage.
//!
//! NATS drops a forbidden message or subscription, and reports that on the connection instead of
//! responding. The request itself only times out.

use std::fmt;
use std::sync::Mutex;
use std::time::Duration;

use async_nats::{Event, HeaderMap, ServerError};
use mutex::lock;
use tokio::time::Instant;

use crate::connection::Bus;
use crate::error::Error;
use crate::replicas::TRACE_DESTINATION;

/// Stands for every reply subject, each of which is random.
pub(crate) const INBOXES: &str = "_INBOX.>";

/// How long a denied publication is remembered. NATS can reload permissions at any time.
const PUBLISH_MEMORY: Duration = Duration::from_secs(30);

/// Some subjects contain the id of a node, so their number has no other bound.
const DENIALS_MAX: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operation {
    Publish,
    Subscribe,
}

/// An operation that NATS has not permitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denial {
    operation: Operation,
    subject: String,
}

impl Denial {
    /// Reads an error such as `Permissions Violation for Publish to "SUBJECT"`.
    fn parse(error: &str) -> Option<Self> {
        let mut parts = error.split('"');
        let operation = match parts.next()?.strip_prefix("Permissions Violation for ")? {
            "Publish to " => Operation::Publish,
            "Subscription to " => Operation::Subscribe,
            _ => return None,
        };
        let subject = match parts.next()? {
            inbox if inbox.starts_with("_INBOX.") => INBOXES,
            subject => subject,
        };
        Some(Self {
            operation,
            subject: subject.to_owned(),
        })
    }
}

impl fmt::Display for Denial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (verb, fix) = match self.operation {
            Operation::Publish => ("publish", "grant it"),
            Operation::Subscribe => ("subscribe", "grant it, and restart the node"),
        };
        write!(
            f,
            "the NATS user lacks the permission to {verb} to `{}`; {fix} \
             (docs/reference/cluster.md#nats-permissions)",
            self.subject
        )
    }
}

/// The denials of one connection, each with the time at which it last occurred.
#[derive(Debug, Default)]
pub(crate) struct Denials(Mutex<Vec<(Denial, Instant)>>);

impl Denials {
    /// Takes an event of the connection, and logs a new denial.
    pub(crate) fn observe(&self, event: &Event) {
        let mut denials = lock(&self.0);
        match event {
            // The client repeats its subscriptions when it reconnects.
            Event::Disconnected => denials.clear(),
            Event::ServerError(ServerError::Other(error)) => {
                let Some(denial) = Denial::parse(error) else {
                    return;
                };
                match denials.iter().position(|(known, _)| *known == denial) {
                    Some(index) => drop(denials.remove(index)),
                    None => tracing::error!("{denial}"),
                }
                denials.insert(0, (denial, Instant::now()));
                denials.truncate(DENIALS_MAX);
            }
            _ => {}
        }
    }

    fn current(&self) -> Vec<Denial> {
        let denials = lock(&self.0);
        let current = denials.iter().filter(|(denial, time)| {
            denial.operation == Operation::Subscribe || time.elapsed() < PUBLISH_MEMORY
        });
        current.map(|(denial, _)| denial.clone()).collect()
    }

    /// True if a publication to `subject` was denied recently.
    pub(crate) fn forbids_publishing(&self, subject: &str) -> bool {
        (self.current().iter())
            .any(|denial| denial.operation == Operation::Publish && denial.subject == subject)
    }

    /// The error of a request to `subject` that has failed with `cause`.
    pub(crate) fn explain(&self, subject: &str, cause: impl fmt::Display) -> Error {
        let denial = (self.current().into_iter()).find(|denial| match denial.operation {
            Operation::Publish => denial.subject == subject,
            Operation::Subscribe => denial.subject == INBOXES,
        });
        match denial {
            Some(denial) => Error::Refused(denial.to_string()),
            None => Error::unavailable(cause),
        }
    }
}

impl Bus {
    /// The subscriptions that NATS has denied, and the publications that it has denied recently.
    pub fn denials(&self) -> Vec<Denial> {
        self.jetstream().denials.current()
    }

    /// A denial that keeps this node from sending or receiving on `subject`.
    pub fn denial(&self, subject: &str) -> Option<Denial> {
        (self.denials().into_iter()).find(|denial| denial.subject == subject)
    }

    /// Tries the subjects on which nodes exchange messages, without delivering any. NATS reports
    /// the [denials](Self::denials) before it responds to the next request.
    pub async fn probe_permissions(&self) -> Result<(), Error> {
        let client = self.client();
        let exchanged: [&[&str]; 9] = [
            &["channels"],
            &["pusher"],
            &["receivers", "holds"],
            &["events", self.node()],
            &["recordings"],
            &["recordings", self.node()],
            &["documents", "hints"],
            &["declarations"],
            &["full"],
        ];
        let mut headers = HeaderMap::new();
        headers.insert(TRACE_DESTINATION, client.new_inbox());
        headers.insert("Nats-Trace-Only", "true");
        for subject in exchanged.map(|tokens| self.subject(tokens)) {
            let subscribed = client.subscribe(subject.clone()).await;
            drop(subscribed.map_err(Error::unavailable)?);
            let sent = client.publish_with_headers(subject, headers.clone(), "".into());
            sent.await.map_err(Error::unavailable)?;
        }
        let subscribed = client.subscribe(self.live_subjects("channels")).await;
        drop(subscribed.map_err(Error::unavailable)?);
        // Without a reply subject, NATS checks the permission and reads nothing.
        for read in ["DIRECT.GET", "STREAM.MSG.GET"] {
            let subject = format!("$JS.API.{read}.{}_channels", self.name());
            let sent = client.publish(subject, "".into());
            sent.await.map_err(Error::unavailable)?;
        }
        Ok(())
    }
}
