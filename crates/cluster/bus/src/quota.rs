//! Measures the cluster's file storage against each limit that can refuse a write.

use std::fmt;

use async_nats::jetstream::stream::{DiscardPolicy, Info, StorageType};
use async_nats::{HeaderMap, Request, header};
use futures_util::future::try_join_all;
use mutex::lock;
use serde_json::{Value, json};

use crate::api::{call, stream_info};
use crate::connection::Bus;
use crate::error::Error;
use crate::log::{IMPOSSIBLE_SEQUENCE, check_leader, is_conflict, publish};
use crate::random_id;

pub(crate) const SERVER: &str = "server";
pub(crate) const ACCOUNT: &str = "account";

/// The share of a limit from which it is reported. The alert rule has the same.
const WARNING_PERCENT: u128 = 80;

/// The share of a limit from which only the [headroom](crate::headroom) is left.
const FULL_PERCENT: u128 = 90;

/// The use of one limit on file storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quota {
    /// `server`, `account`, or the name of a stream that refuses writes at its size.
    pub scope: String,
    /// The bytes that count towards the limit.
    pub used: u64,
    /// Absent if [`Config::storage_bytes`](crate::Config::storage_bytes) does not give a server's.
    pub limit: Option<u64>,
    /// How many times each stored byte counts.
    pub(crate) copies: u64,
}

impl Quota {
    /// True from 80 % of the limit.
    pub fn is_nearly_full(&self) -> bool {
        self.has_reached(WARNING_PERCENT)
    }

    /// True from 90 % of the limit, where the event log refuses appends.
    pub fn is_full(&self) -> bool {
        self.has_reached(FULL_PERCENT)
    }

    /// True if it limits the writes to `stream`.
    pub(crate) fn covers(&self, stream: &str) -> bool {
        [SERVER, ACCOUNT, stream].contains(&&*self.scope)
    }

    fn has_reached(&self, percent: u128) -> bool {
        let is_reached = |limit| u128::from(self.used) * 100 >= u128::from(limit) * percent;
        self.limit.is_some_and(is_reached)
    }
}

impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mib = |bytes: u64| bytes as f64 / f64::from(1 << 20);
        write!(f, "{} uses {:.1}", self.scope, mib(self.used))?;
        if let Some(limit) = self.limit {
            write!(f, " of {:.1}", mib(limit))?;
        }
        f.write_str(" MiB")
    }
}

impl Bus {
    /// Asks NATS for the use of each limit.
    pub async fn measure_quotas(&self) -> Result<Vec<Quota>, Error> {
        let account: Value = call(self.jetstream(), "INFO".into(), &json!({})).await??;
        let replicas = self.replicas() as u64;
        let mut quotas = vec![Quota {
            scope: SERVER.into(),
            used: account["storage"].as_u64().unwrap_or_default() / replicas,
            limit: self.0.storage_bytes,
            copies: 1,
        }];
        quotas.extend(account_quota(&account, replicas));
        for Info { config, state, .. } in self.file_logs().await? {
            if config.discard == DiscardPolicy::New && config.max_bytes > 0 {
                quotas.push(Quota {
                    scope: config.name,
                    used: state.bytes,
                    limit: Some(config.max_bytes.cast_unsigned()),
                    copies: 1,
                });
            }
        }
        Ok(quotas)
    }

    /// What [`monitor_quotas`](Self::monitor_quotas) has last measured.
    pub fn quotas(&self) -> Vec<Quota> {
        lock(&self.0.quotas).clone()
    }

    /// Measures the quotas until the bus closes, and logs each that becomes nearly full.
    pub async fn monitor_quotas(self) {
        let monitor = async {
            loop {
                // The followers report outages.
                let _ = self.update_quotas().await;
                self.measurement_due().await;
            }
        };
        self.0.closing.run_until_cancelled(monitor).await;
    }

    pub(crate) async fn update_quotas(&self) -> Result<Vec<Quota>, Error> {
        let quotas = self.measure_quotas().await?;
        let previous = std::mem::replace(&mut *lock(&self.0.quotas), quotas.clone());
        for quota in quotas.iter().filter(|quota| quota.is_nearly_full()) {
            let is_known = |old: &Quota| old.scope == quota.scope && old.is_nearly_full();
            if !previous.iter().any(is_known) {
                let state = if quota.is_full() {
                    "full"
                } else {
                    "nearly full"
                };
                tracing::warn!(
                    "NATS storage is {state}: {quota}; raise the limit, or remove events that you \
                     no longer need and compact the event log"
                );
            }
        }
        Ok(quotas)
    }

    /// Fails unless every log on disk has a leader that accepts writes. Stores nothing: NATS checks
    /// its limits before the expectation of an atomic batch, and this one cannot be met.
    pub async fn probe_logs(&self) -> Result<(), Error> {
        for info in self.file_logs().await? {
            check_leader(&info)?;
            let Some(subject) = info.config.subjects.first() else {
                continue;
            };
            let mut headers = HeaderMap::new();
            headers.insert(header::NATS_BATCH_ID, random_id().as_str());
            headers.insert(header::NATS_BATCH_SEQUENCE, "1");
            headers.insert(header::NATS_BATCH_COMMIT, header::NATS_BATCH_COMMIT_FINAL);
            headers.insert(
                header::NATS_EXPECTED_LAST_SEQUENCE,
                IMPOSSIBLE_SEQUENCE.to_string(),
            );
            if let Err(error) = publish(self, subject, Request::new().headers(headers)).await?
                && !is_conflict(&error)
            {
                let stream = &info.config.name;
                return Err(self.write_error(stream, StorageType::File, error).await);
            }
        }
        Ok(())
    }

    /// The cluster's logs that are on disk, including those that this node has not opened.
    async fn file_logs(&self) -> Result<Vec<Info>, Error> {
        let filter = json!({ "subject": self.subject(&["log"]) + ".>" });
        let listed: Value = call(self.jetstream(), "STREAM.NAMES".into(), &filter).await??;
        let names = listed["streams"].as_array().into_iter().flatten();
        let requests: Vec<_> = names
            .filter_map(Value::as_str)
            .map(|name| stream_info(self.jetstream(), name))
            .collect();
        let responses = try_join_all(requests).await?;
        let mut logs = responses.into_iter().collect::<Result<Vec<_>, _>>()?;
        logs.retain(|info| info.config.storage == StorageType::File);
        Ok(logs)
    }
}

/// NATS counts every replica as used. The limit of a tier is for one replica, and that of an
/// account without tiers for all of them.
fn account_quota(account: &Value, replicas: u64) -> Option<Quota> {
    let (usage, copies) = match &account["tiers"][format!("R{replicas}")] {
        Value::Null => (account, 1),
        tier => (tier, replicas),
    };
    let limit = usage["limits"]["max_storage"].as_u64();
    Some(Quota {
        scope: ACCOUNT.into(),
        used: usage["storage"].as_u64()? / copies,
        limit: Some(limit.filter(|bytes| *bytes > 0)?),
        copies: replicas / copies,
    })
}
