//! Asks the standbys how far they have replayed the log. `pg_stat_replication` on the primary would
//! hide that from a plain role.
//!
//! Samples of the primary's position turn theirs into a time:
//!
//! ```text
//! 1 s   the primary is at 10
//! 2 s   the primary is at 14
//! 7 s   a standby is at 12: it has the commits up to 1 s, and is 5 s behind
//! ```

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use database::{Error, Replayed};
use tokio::sync::Mutex;
use tokio::time::sleep;

use crate::client::connection::statement;
use crate::client::pool::Pool;
use crate::text::Fields;

const STATUS: &str = "
    select case when pg_is_in_recovery() then pg_last_wal_replay_lsn()
            else pg_current_wal_flush_lsn() end,
        pg_is_in_recovery(), system_identifier::text,
        extract(epoch from pg_postmaster_start_time())::text
    from pg_control_system()";

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// An hour's worth. Beyond that, the lag is overestimated.
const SAMPLES_MAX: usize = 3_600;

/// How long [`Replicas::examine`] waits for a standby, and its pause between two questions.
const EXAMINE_WAIT: Duration = Duration::from_secs(2);
const EXAMINE_PAUSE: Duration = Duration::from_millis(20);

/// What `tidings doctor` has found out about one standby.
#[derive(Debug)]
pub struct ReplicaReport {
    /// Its host and port.
    pub name: String,
    /// Its lag, or why it cannot be used.
    pub lag: Result<ReplicaLag, Error>,
}

/// How a standby has followed the position that the primary had at one moment.
#[derive(Debug)]
pub struct ReplicaLag {
    /// How long it has been given to reach that position.
    pub waited: Duration,
    /// How much of the log it still lacked then.
    pub missing_bytes: u64,
}

/// The standbys in `database.replicas`.
pub(crate) struct Replicas {
    pub(crate) pools: Vec<Pool>,
    samples: Mutex<Samples>,
}

#[derive(Debug)]
struct Samples {
    latest: Option<(Instant, Status)>,
    /// The primary's positions that a standby has yet to reach, oldest first.
    pending: VecDeque<(Instant, u64)>,
    /// The time of the last sample that all have reached, or else of our start.
    reached_at: Instant,
}

#[derive(Clone, Debug)]
struct Status {
    position: u64,
    is_standby: bool,
    /// A primary shares it with its standbys.
    system: String,
    started_at: String,
}

impl Replicas {
    pub(crate) fn new() -> Self {
        Self {
            pools: Vec::new(),
            samples: Mutex::new(Samples {
                latest: None,
                pending: VecDeque::new(),
                reached_at: Instant::now(),
            }),
        }
    }

    /// How far the slowest has come, unless there are none.
    pub(crate) async fn replayed(&self, primary: &Pool) -> Result<Option<Replayed>, Error> {
        if self.pools.is_empty() {
            return Ok(None);
        }
        let mut samples = self.samples.lock().await;
        let primary = samples.refresh(primary).await?;
        let mut position = u64::MAX;
        for replica in &self.pools {
            position = position.min(position_of(replica, &primary).await?);
        }
        Ok(Some(samples.reach(position)))
    }

    pub(crate) async fn examine(&self, primary: &Pool) -> Result<Vec<ReplicaReport>, Error> {
        let mut reports = Vec::new();
        for replica in &self.pools {
            reports.push(ReplicaReport {
                name: name_of(replica),
                lag: measure_lag(replica, &Status::load(primary).await?).await,
            });
        }
        Ok(reports)
    }
}

impl Samples {
    /// Returns the status of the primary, which is read again if that is due.
    async fn refresh(&mut self, primary: &Pool) -> Result<Status, Error> {
        let now = Instant::now();
        if let Some((taken_at, status)) = &self.latest
            && now - *taken_at < SAMPLE_INTERVAL
        {
            return Ok(status.clone());
        }
        let status = Status::load(primary).await?;
        let merged = (self.pending.len() == SAMPLES_MAX).then(|| self.pending.pop_back());
        let taken_at = merged.flatten().map_or(now, |(taken_at, _)| taken_at);
        self.pending.push_back((taken_at, status.position));
        self.latest = Some((now, status.clone()));
        Ok(status)
    }

    fn reach(&mut self, position: u64) -> Replayed {
        // After a failover, a later sample can have a lower position.
        let is_reached = |(_, sampled): &(Instant, u64)| *sampled <= position;
        if let Some(last) = self.pending.iter().rposition(is_reached) {
            self.reached_at = self.pending[last].0;
            self.pending.drain(..=last);
        }
        let oldest = self.pending.front();
        Replayed {
            position,
            as_of: self.reached_at,
            lag: oldest.map_or(Duration::ZERO, |(taken_at, _)| taken_at.elapsed()),
        }
    }
}

impl Status {
    async fn load(server: &Pool) -> Result<Self, Error> {
        let [rows] = server.read([statement(STATUS, &[])]).await?;
        let row = rows.concat();
        Ok(Self {
            position: row.lsn(0)?,
            is_standby: row.flag(1),
            system: row.text(2).to_owned(),
            started_at: row.text(3).to_owned(),
        })
    }
}

/// Fails if the position of `replica` is one in another log. After a failover, a listed server can
/// be the primary itself, which has every commit.
async fn position_of(replica: &Pool, primary: &Status) -> Result<u64, Error> {
    let status = Status::load(replica).await?;
    let is_primary = status.started_at == primary.started_at;
    if status.system == primary.system && (status.is_standby || is_primary) {
        return Ok(status.position);
    }
    Err(Error::Setup(format!(
        "{} is not a physical standby of `database.url`",
        name_of(replica)
    )))
}

async fn measure_lag(replica: &Pool, primary: &Status) -> Result<ReplicaLag, Error> {
    let began = Instant::now();
    loop {
        let position = position_of(replica, primary).await?;
        let lag = ReplicaLag {
            waited: began.elapsed(),
            missing_bytes: primary.position.saturating_sub(position),
        };
        if lag.missing_bytes == 0 || lag.waited >= EXAMINE_WAIT {
            return Ok(lag);
        }
        sleep(EXAMINE_PAUSE).await;
    }
}

fn name_of(replica: &Pool) -> String {
    let hosts = replica.address.hosts.iter();
    Vec::from_iter(hosts.map(|host| format!("{}:{}", host.name, host.port))).join(",")
}
