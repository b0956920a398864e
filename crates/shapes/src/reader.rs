//! One request's position in a shape.

use std::sync::Arc;
use std::time::{Duration, Instant};

use database::{Dialect, Visibility};
use rows::{ChangeLog, LiveRows, Mark, Transaction};
use source::Fault;

use crate::horizon::Horizon;
use crate::message::{Batch, End};
use crate::offset::{Offset, Start, lsn};
use crate::request::{Request, Subset};
use crate::service::{Definition, Shape, Shared, printer};
use crate::{invalid, lock};

/// A client gets at most one batch without changes in this time.
const QUIET_INTERVAL: Duration = Duration::from_secs(1);

/// How long a client may take to receive the subsets that it requested at the same time.
const SUBSET_OVERLAP: Duration = Duration::from_secs(15);

/// Reads a shape's log from a request's offset.
///
/// Call [`start`](Self::start) first. A live request then calls [`next`](Self::next) until it ends.
#[derive(Debug)]
pub struct Reader {
    shared: Arc<Shared>,
    shape: Arc<Shape>,
    live: Arc<LiveRows>,
    definition: Definition,
    request: Request,
    handle: String,
    position: Start,
}

impl Reader {
    pub(crate) const fn new(
        shared: Arc<Shared>,
        shape: Arc<Shape>,
        live: Arc<LiveRows>,
        definition: Definition,
        request: Request,
        handle: String,
    ) -> Self {
        Self {
            position: request.start,
            shared,
            shape,
            live,
            definition,
            request,
            handle,
        }
    }

    /// Returns what can be sent at once, or `None` if a live request must wait. Unless it is live,
    /// the batch includes every earlier commit. Cancel-safe.
    pub async fn start(&mut self) -> Result<Option<Batch>, Fault> {
        if let Some(subset) = self.request.subset.take() {
            return self.subset(&subset).await.map(Some);
        }
        // The offset may come from a server that is ahead of this one.
        let horizon = match self.is_continuing()? {
            true => None,
            false => Some(self.catch_up().await?),
        };
        let is_from_now = match self.position {
            Start::Beginning => self.request.is_changes_only,
            start => start == Start::Now,
        };
        if is_from_now {
            self.position = Start::At(Offset {
                mark: self.mark()?,
                completed: horizon.as_ref().map_or(0, Horizon::completed),
                subset: None,
            });
        }
        let (batch, has_rows) = self.read(horizon, !self.request.is_live)?;
        Ok((has_rows || !self.request.is_live).then_some(batch))
    }

    /// Waits for changes, or for transactions that missed the shape. Cancel-safe.
    pub async fn next(&mut self) -> Result<Batch, Fault> {
        let Offset {
            mark, completed, ..
        } = self.current_offset();
        let has_changed =
            |log: &ChangeLog| log.digest() != mark.digest || log.changed_at() > mark.seq;
        let missed = async {
            tokio::time::sleep(QUIET_INTERVAL).await;
            let horizon = self.shared.horizons.exceeding(completed).await;
            self.live.reached(horizon.seq).await.map(|()| Some(horizon))
        };
        let horizon = tokio::select! {
            changed = self.live.wait_for(has_changed) => changed.map(|()| None)?,
            horizon = missed => horizon?,
        };
        Ok(self.read(horizon, true)?.0)
    }

    /// True for a live request that the log can serve without the database.
    pub fn is_continuing(&self) -> Result<bool, Fault> {
        let is_poll = self.request.is_live && self.request.subset.is_none();
        self.live.read(|log, seq| match self.position {
            Start::At(offset) => is_poll && offset.mark.seq <= seq && resume(log, offset).is_some(),
            Start::Beginning | Start::Now => false,
        })
    }

    /// A batch that only confirms the current offset.
    pub fn idle(&self) -> Batch {
        self.batch(self.current_offset().mark)
    }

    /// The value of `electric-offset` after the batches so far.
    pub fn offset(&self) -> String {
        self.position.to_string()
    }

    /// The value of `electric-handle`.
    pub fn handle(&self) -> &str {
        &self.handle
    }

    /// The value of `electric-schema`.
    pub fn schema(&self) -> &str {
        &self.definition.schema
    }

    /// Returns the batch that leads to the present, and true if it concerns rows. The offset moves
    /// only if it does, or if the batch `is_sent` regardless.
    fn read(&mut self, horizon: Option<Horizon>, is_sent: bool) -> Result<(Batch, bool), Fault> {
        let before = self.current_offset();
        let (mark, resumed, rows) = self.live.read(|log, seq| {
            let resumed = match self.position {
                Start::At(offset) => resume(log, offset).map(|it| it.cloned().collect::<Vec<_>>()),
                _ => None,
            };
            let rows = match resumed.is_some() || self.request.is_changes_only {
                true => Vec::new(),
                false => log.rows().cloned().collect(),
            };
            (
                Mark {
                    seq,
                    digest: log.digest(),
                },
                resumed,
                rows,
            )
        })?;
        let has_rows = resumed.as_ref().is_none_or(|it| !it.is_empty());
        let mut batch = self.batch(mark);
        batch.must_refetch = resumed.is_none() && self.position != Start::Beginning;
        self.shared.refetches.inc_by(batch.must_refetch.into());
        let mut completed = if resumed.is_some() {
            before.completed
        } else {
            0
        };
        let (dialect, mut last) = (self.definition.table.dialect(), before.mark.seq);
        for transaction in resumed.unwrap_or_default() {
            let txid = txid(&transaction, dialect).filter(|_| transaction.seq > last);
            completed = completed.saturating_add(txid.is_some().into());
            last = last.max(transaction.seq);
            batch.transactions.push((transaction, txid));
        }
        let horizon = match dialect {
            Dialect::Sqlite => Some(Horizon::new(Visibility::UpTo(mark.seq), mark.seq)),
            Dialect::Postgres => horizon.or_else(|| self.shared.horizons.at(mark.seq)),
        };
        if let Some(horizon) = horizon.filter(|it| it.exceeds(completed)) {
            (batch.snapshot, completed) = (Some(horizon.to_json()), horizon.completed());
        }
        batch.rows = rows;
        if has_rows || is_sent {
            self.position = Start::At(Offset {
                mark,
                completed,
                subset: None,
            });
        }
        Ok((batch, has_rows))
    }

    /// The database chooses the keys. The values come from the log, so that the subset is part of
    /// a state that the log passes through, and replaying the log onto it is harmless.
    async fn subset(&mut self, subset: &Subset) -> Result<Batch, Fault> {
        let ((filter, order), table) = (subset.clauses()?, &self.definition.table);
        let mut printer = printer(&self.request, table)?;
        printer.allowed = &self.definition.queryable;
        if let Some(filter) = &filter {
            printer
                .filter(filter)
                .map_err(|problem| invalid("subset__where", problem))?;
        }
        for key in &order {
            printer
                .sort(key)
                .map_err(|problem| invalid("subset__order_by", problem))?;
        }
        let (key, start) = (&table.table().key, self.subset_start()?);
        let (select, skipped) = (printer.finish(key), subset.offset.unwrap_or(0));
        let keys = self
            .shared
            .rows
            .read_shape(table, &select, subset.limit, skipped)
            .await?;
        let horizon = self.catch_up().await?;
        let (mark, rows, offset) = self.live.read(|log, seq| {
            let rows = keys.iter().filter_map(|it| log.row(it.get(..key.len())?));
            let (mark, mut offset) = (
                Mark {
                    seq,
                    digest: log.digest(),
                },
                start,
            );
            // An offset that cannot be resumed must stay so.
            if resume(log, offset).is_some_and(|it| it.len() > 0) {
                offset.subset = Some(mark);
            }
            (mark, rows.cloned().collect(), offset)
        })?;
        if self.position != Start::Beginning || self.request.is_changes_only {
            self.position = Start::At(offset);
        }
        let (mut batch, mut metadata) = (self.batch(mark), horizon.to_json());
        // Until this LSN, the client would skip changes that the snapshot includes. It must skip
        // none, because it cannot recognise those without a transaction ID.
        metadata["database_lsn"] = lsn(start.mark).to_string().into();
        metadata["snapshot_mark"] = (self.shared.subsets.inc() + 1).into();
        (batch.rows, batch.end) = (rows, End::Subset(metadata));
        Ok(batch)
    }

    /// The offset from which the client continues after a subset.
    ///
    /// A client that has none may request several subsets at once, and keeps the offset of the
    /// response that arrives last. That offset must not be later than any of the subsets.
    fn subset_start(&self) -> Result<Offset, Fault> {
        let mark = match self.position {
            Start::At(offset) => return Ok(offset),
            // Another server may have an earlier subset, so the client must load them again.
            _ if self.definition.table.is_clustered() => Mark { seq: 0, digest: 1 },
            _ => {
                let (mut starts, mark) = (lock(&self.shape.subset_starts), self.mark()?);
                starts.retain(|(at, _)| at.elapsed() < SUBSET_OVERLAP);
                let same = starts.pop_back_if(|(_, it)| it.digest == mark.digest);
                starts.push_back((Instant::now(), same.map_or(mark, |it| it.1)));
                starts[0].1
            }
        };
        Ok(Offset {
            mark,
            ..Offset::default()
        })
    }

    /// Waits until the rows include every earlier commit.
    async fn catch_up(&self) -> Result<Horizon, Fault> {
        let horizon = self.shared.horizons.probe(&self.shared.rows).await?;
        self.live.reached(horizon.seq).await.map(|()| horizon)
    }

    fn mark(&self) -> Result<Mark, Fault> {
        self.live.read(|log, seq| Mark {
            seq,
            digest: log.digest(),
        })
    }

    fn current_offset(&self) -> Offset {
        match self.position {
            Start::At(offset) => offset,
            Start::Beginning | Start::Now => Offset::default(),
        }
    }

    fn batch(&self, mark: Mark) -> Batch {
        Batch {
            layout: self.shape.layout.clone(),
            has_old_values: self.request.has_old_values,
            must_refetch: false,
            rows: Vec::new(),
            transactions: Vec::new(),
            snapshot: None,
            end: End::UpToDate(mark),
        }
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        *lock(&self.shape.used_at) = Instant::now();
    }
}

/// The transactions that bring a client at `offset` up to date, if the log has them all.
fn resume(
    log: &ChangeLog,
    offset: Offset,
) -> Option<impl ExactSizeIterator<Item = &Arc<Transaction>>> {
    let (own, subset) = (
        log.since(offset.mark)?,
        log.since(offset.subset.unwrap_or(offset.mark))?,
    );
    Some(if subset.len() > own.len() {
        subset
    } else {
        own
    })
}

/// On SQLite, a mutation's `txid` is the position after it.
fn txid(transaction: &Transaction, dialect: Dialect) -> Option<u64> {
    match dialect {
        Dialect::Sqlite => Some(transaction.seq),
        Dialect::Postgres => (transaction.xid != 0).then_some(transaction.xid.into()),
    }
}
