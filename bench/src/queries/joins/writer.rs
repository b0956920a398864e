//! Commits prepared statements at a fixed rate, without waiting for earlier ones.

use std::collections::HashMap;
use std::iter::repeat_n;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use tokio::task::JoinSet;
use tokio::time::interval;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, NoTls, Statement};

use super::deliveries::{Deliveries, Pending};
use super::workloads::{Mix, Workload, Write};
use crate::clock;

/// Tokio's timers fire up to this late. Any further delay of a write counts as latency.
const TIMER_RESOLUTION: Duration = Duration::from_millis(2);

/// Needs a single-threaded runtime, where tasks start in order and so writes commit in order.
pub(super) struct Writer {
    connection: Arc<Client>,
    statements: HashMap<&'static str, Statement>,
    /// By statement and group.
    executions: HashMap<(&'static str, u32), u32>,
    in_flight: JoinSet<Result<u64, tokio_postgres::Error>>,
    workload: &'static Workload,
    users: u32,
    deliveries: Deliveries,
    random: u32,
}

#[derive(Default)]
pub(super) struct Totals {
    pub(super) commits: usize,
    /// A result that several users share counts once per commit.
    pub(super) changed_results: usize,
}

impl Writer {
    pub(super) async fn connect(
        url: &str,
        workload: &'static Workload,
        users: u32,
        deliveries: Deliveries,
    ) -> anyhow::Result<Self> {
        let (connection, driver) = tokio_postgres::connect(url, NoTls).await?;
        tokio::spawn(driver);
        Ok(Self {
            connection: Arc::new(connection),
            statements: HashMap::new(),
            executions: HashMap::new(),
            in_flight: JoinSet::new(),
            workload,
            users,
            deliveries,
            random: 1,
        })
    }

    /// Commits `rate` writes per second, for pseudorandom users, until `end` completes.
    pub(super) async fn run_until(
        &mut self,
        mix: &Mix,
        rate: u32,
        end: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<Totals> {
        let mut end = pin!(end);
        let mut ticks = interval(Duration::from_secs(1) / rate);
        let mut totals = Totals::default();
        for write in mix
            .iter()
            .flat_map(|(write, weight)| repeat_n(write, *weight))
            .cycle()
        {
            let due = tokio::select! {
                biased;
                outcome = &mut end => {
                    outcome?;
                    break;
                }
                due = ticks.tick() => due,
            };
            self.random = self
                .random
                .wrapping_mul(1_664_525)
                .wrapping_add(1_013_904_223);
            let user = (self.random >> 8) % self.users + 1;
            let group = self.workload.group(user);
            let affected = (group..=self.users).step_by(self.workload.groups as usize);
            let written = clock::now() - due.elapsed().saturating_sub(TIMER_RESOLUTION);
            self.send(write, user, affected, written).await?;
            totals.commits += 1;
            totals.changed_results += write.effects.len();
        }
        while let Some(rows) = self.in_flight.join_next().await {
            ensure!(rows?? == 1, "a write did not change exactly one row");
        }
        Ok(totals)
    }

    /// The process of Postgres that runs the writes.
    pub(super) async fn backend_pid(&self) -> anyhow::Result<u32> {
        let row = self
            .connection
            .query_one("select pg_backend_pid()", &[])
            .await?;
        Ok(row.get::<_, i32>(0).cast_unsigned())
    }

    /// Starts a write that affects every user.
    pub(super) async fn send_to_all(&mut self, write: &Write) -> anyhow::Result<()> {
        self.send(write, 1, 1..=self.users, clock::now()).await
    }

    async fn send(
        &mut self,
        write: &Write,
        user: u32,
        affected: impl Iterator<Item = u32>,
        written: Duration,
    ) -> anyhow::Result<()> {
        if !self.statements.contains_key(write.sql) {
            let statement = self
                .connection
                .prepare_typed(write.sql, &[Type::INT4; 3])
                .await?;
            self.statements.insert(write.sql, statement);
        }
        let group = self.workload.group(user);
        let count = self.executions.entry((write.sql, group)).or_default();
        *count += 1;
        for user in affected {
            let changes = write
                .effects
                .iter()
                .map(|&(query, column, initial)| Pending {
                    query,
                    column,
                    counter: initial + *count,
                    written,
                });
            self.deliveries
                .lock()
                .pending
                .entry(user)
                .or_default()
                .extend(changes);
        }
        let parameters = [user, group, *count].map(u32::cast_signed);
        let statement = self.statements[write.sql].clone();
        let connection = Arc::clone(&self.connection);
        self.in_flight
            .spawn(async move { connection.execute_raw(&statement, parameters).await });
        Ok(())
    }
}
