//! One request's position in a shape.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use database::{Dialect, Row, Visibility};
use matcher::{ChangeLog, Mark, Record, Transaction};
use mutex::lock;
use source::Fault;

use crate::clause::Clause;
use crate::handle::Handle;
use crate::horizon::Horizon;
use crate::invalid;
use crate::message::{Batch, End};
use crate::offset::{Offset, Start};
use crate::request::{Request, Subset};
use crate::select::Printer;
use crate::service::{Definition, Shape, Shared, printer};
use crate::subset::reconcile;
use crate::table::LiveRows;

/// A client gets at most one batch without changes in this time.
const QUIET_INTERVAL: Duration = Duration::from_secs(1);

/// How often a subset's keys are read before the whole shape is. The first attempt also fails
/// without a concurrent write, if the shape was stale.
const KEY_READS_MAX: usize = 2;

/// A subset's rows, and a horizon that they include.
type SubsetRows = (Vec<Arc<Record>>, Horizon);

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
    handle: Handle,
    position: Start,
}

impl Reader {
    pub(crate) const fn new(
        shared: Arc<Shared>,
        shape: Arc<Shape>,
        live: Arc<LiveRows>,
        definition: Definition,
        request: Request,
        handle: Handle,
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
            let completed = horizon.as_ref().map_or(0, Horizon::completed);
            self.position = Start::At(match self.may_have_rows() {
                true => Offset::REFETCH,
                false => Offset::at(self.mark()?, completed),
            });
        }
        // An offset with subsets is harder to resume, so it is replaced at once.
        let is_sent = !self.request.is_live || self.current_offset().subset_log.is_some();
        let (batch, has_rows) = self.read(horizon, is_sent)?;
        if batch.must_refetch {
            self.handle.renew();
        }
        Ok((has_rows || is_sent).then_some(batch))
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
            Start::At(Offset {
                mark,
                subset_log: None,
                ..
            }) => is_poll && mark.seq <= seq && log.since(mark).is_some(),
            _ => false,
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
        &self.handle.current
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
            let resumed = self.pending(log);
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
            Dialect::Mysql | Dialect::Sqlite => {
                Some(Horizon::new(Visibility::UpTo(mark.seq), mark.seq))
            }
            Dialect::Postgres => horizon.or_else(|| self.shared.horizons.at(mark.seq)),
        };
        if let Some(horizon) = horizon.filter(|it| it.exceeds(completed)) {
            (batch.snapshot, completed) = (Some(horizon.to_json()), horizon.completed());
        }
        batch.rows = rows;
        if has_rows || is_sent {
            self.position = Start::At(Offset::at(mark, completed));
        }
        Ok((batch, has_rows))
    }

    /// The database chooses the keys. The values come from the log, so that the subset is part of
    /// a state that the log passes through, and replaying the log onto it is harmless.
    async fn subset(&mut self, subset: &Subset) -> Result<Batch, Fault> {
        let (rows, horizon) = match self.subset_by_keys(subset).await? {
            Some(found) => found,
            None => self.subset_by_comparison(subset).await?,
        };
        self.position = self.position_after_subset();
        let (mut batch, mut metadata) = (self.idle(), horizon.to_json());
        // Until this LSN, the client would skip changes that the snapshot includes. It needs all.
        metadata["database_lsn"] = "0".into();
        metadata["snapshot_mark"] = (self.shared.subsets.inc() + 1).into();
        (batch.rows, batch.end) = (rows, End::Subset(metadata));
        Ok(batch)
    }

    /// Reads only the subset's keys. Returns `None` if concurrent writes keep invalidating them.
    async fn subset_by_keys(&self, subset: &Subset) -> Result<Option<SubsetRows>, Fault> {
        let table = &self.definition.table;
        let key = &table.table().key;
        let printer = self.subset_printer(subset, |printer, filter| {
            filter.map_or(Ok(()), |filter| printer.filter(filter))
        })?;
        let select = printer.finish(key);
        let offset = subset.offset.unwrap_or(0);
        for _ in 0..KEY_READS_MAX {
            let before = self.mark()?;
            let read = table.read(&select, subset.limit, offset);
            let keys = read.await?;
            let horizon = self.catch_up().await?;
            let rows = self.live.read(|log, _| {
                let rows = keys.iter().filter_map(|it| log.row(it.get(..key.len())?));
                rows.cloned().collect()
            })?;
            // A row that no longer matches would leave the page short, without a message about it.
            let may_be_short = subset.limit.is_some() && self.has_changed(&keys, before)?;
            if !may_be_short && self.has_every_state_since(before)? {
                return Ok(Some((rows, horizon)));
            }
        }
        Ok(None)
    }

    /// Reads the whole shape, and compares it with the log. No write can invalidate the result.
    async fn subset_by_comparison(&self, subset: &Subset) -> Result<SubsetRows, Fault> {
        let Definition { table, columns, .. } = &self.definition;
        let printer = self.subset_printer(subset, Printer::select_verdict)?;
        let select = printer.finish(columns);
        let snapshot = table.read(&select, None, 0).await?;
        let horizon = self.catch_up().await?;
        let records: Vec<_> = self.live.read(|log, _| log.rows().cloned().collect())?;
        let width = columns.len();
        let logged = records
            .iter()
            .map(|record| (&record.values()[..width], record.clone()));
        let offset = subset.offset.unwrap_or(0);
        let rows = reconcile(logged.collect(), &snapshot, width, subset.limit, offset);
        Ok((rows, horizon))
    }

    /// A printer with the shape's filter and the subset's order. `add_filter` adds the subset's.
    fn subset_printer<'a>(
        &'a self,
        subset: &Subset,
        add_filter: impl FnOnce(&mut Printer<'a>, Option<&Clause>) -> Result<(), String>,
    ) -> Result<Printer<'a>, Fault> {
        let (filter, order) = subset.clauses()?;
        let mut printer = printer(&self.request, &self.definition.table)?;
        printer.allowed = &self.definition.queryable;
        add_filter(&mut printer, filter.as_ref())
            .map_err(|problem| invalid("subset__where", problem))?;
        for key in &order {
            printer
                .sort(key)
                .map_err(|problem| invalid("subset__order_by", problem))?;
        }
        Ok(printer)
    }

    /// False if a row may have changed, and changed back, since `mark` without a trace in the log.
    fn has_every_state_since(&self, mark: Mark) -> Result<bool, Fault> {
        let dialect = self.definition.table.dialect();
        self.live.read(|log, seq| match dialect {
            // A commit of SQLite's stream can be the net effect of several transactions.
            Dialect::Mysql | Dialect::Sqlite => seq == mark.seq,
            Dialect::Postgres => log.exact_from() <= mark.seq,
        })
    }

    /// A client may request several subsets at once, and keeps only the offset of the response that
    /// arrives last. That offset must therefore be safe for subsets that this server never saw.
    fn position_after_subset(&self) -> Start {
        let mut offset = match self.position {
            Start::At(offset) => offset,
            Start::Beginning if !self.request.is_changes_only => return Start::Beginning,
            // No offset is known to precede all of the client's subsets.
            Start::Beginning | Start::Now => Offset::REFETCH,
        };
        let own = self.shape.log_id;
        let is_only = self.handle.is_exclusive() && offset.subset_log.is_none_or(|it| it == own);
        offset.subset_log = Some(if is_only { own } else { 0 });
        offset.subset_count = offset.subset_count.wrapping_add(1);
        Start::At(offset)
    }

    /// Electric's client can return to the beginning, without a handle, and keep its rows. After a
    /// 409 it drops them, and has a handle.
    fn may_have_rows(&self) -> bool {
        self.position == Start::Beginning && self.request.handle.is_none()
    }

    /// True if a row with one of `keys` may have changed since `mark`.
    fn has_changed(&self, keys: &[Row], mark: Mark) -> Result<bool, Fault> {
        let since = self
            .live
            .read(|log, _| Some(Vec::from_iter(log.since(mark)?.cloned())))?;
        let Some(transactions) = since else {
            return Ok(true);
        };
        let changes = transactions.iter().flat_map(|it| &it.changes);
        let old = changes.filter_map(|it| it.old.as_ref());
        let changed: BTreeSet<_> = old.map(|it| self.shape.layout.key_of(it)).collect();
        let len = self.definition.table.table().key.len();
        Ok(keys
            .iter()
            .filter_map(|it| it.get(..len))
            .any(|it| changed.contains(it)))
    }

    /// The transactions that bring the client up to date, if the log has them all.
    fn pending(&self, log: &ChangeLog) -> Option<Vec<Arc<Transaction>>> {
        let Start::At(offset) = self.position else {
            return None;
        };
        // A subset's row may have changed back. Only a log with the subset's state shows that.
        let oldest = match offset.subset_log {
            None => 0,
            Some(id) if id == self.shape.log_id && self.handle.is_exclusive() => log.starts_at(),
            Some(_) => log.exact_from(),
        };
        let transactions = log
            .since(offset.mark)
            .filter(|_| offset.mark.seq >= oldest)?;
        Some(transactions.cloned().collect())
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

/// On SQLite, a mutation's `txid` is the position after it.
fn txid(transaction: &Transaction, dialect: Dialect) -> Option<u64> {
    match dialect {
        Dialect::Mysql | Dialect::Sqlite => Some(transaction.seq),
        Dialect::Postgres => (transaction.xid != 0).then_some(transaction.xid.into()),
    }
}
