//! A search that reports how its result changes.

use tokio::time::Instant;
use views::{Row, RowChange};
use wire::{DocPath, Status};

use super::{LiveError, OnOutage, Pending, sleep_until, subtree};
use crate::{Client, Error, LookupPage, LookupQuery, Match, Notice, Watch, WatchError};

/// A search that runs again 50 ms after a change in its directory. Dropping it ends its watch.
#[derive(Debug)]
pub struct LiveLookup {
    client: Client,
    directory: DocPath,
    query: LookupQuery,
    watch: Watch,
    state: views::LiveLookup<Match>,
    run: Pending<Result<LookupPage, Error>>,
    /// `None` before the first result.
    is_complete: Option<bool>,
}

impl Client {
    /// Follows a search below `directory`, which need not exist yet. Cancel-safe.
    pub async fn live_lookup(
        &self,
        directory: &DocPath,
        query: &LookupQuery,
    ) -> Result<LiveLookup, WatchError> {
        Ok(LiveLookup {
            watch: self.watch(&subtree(directory), None).await?,
            client: self.clone(),
            directory: directory.clone(),
            query: query.clone(),
            state: views::LiveLookup::new(Instant::now().into_std()),
            run: Pending(None),
            is_complete: None,
        })
    }
}

impl LiveLookup {
    /// Waits until the result changes. The first call returns the initial rows as additions.
    ///
    /// A later list is empty if only [`is_complete`](Self::is_complete) changed. Cancel-safe.
    pub async fn next(&mut self) -> Result<Vec<RowChange<Match>>, LiveError> {
        loop {
            if self.state.start(Instant::now().into_std()) {
                self.start();
            }
            tokio::select! {
                page = self.run.finish() => {
                    let now = Instant::now().into_std();
                    let page = page.inspect_err(|_| self.state.retry_at(now))?;
                    let changes = self.state.finish(page.matches);
                    let was_complete = self.is_complete.replace(page.is_complete);
                    if !changes.is_empty() || was_complete != self.is_complete {
                        return Ok(changes);
                    }
                }
                notice = self.watch.next() => match notice? {
                    Notice::Change(_) => self.state.handle_change(Instant::now().into_std()),
                    Notice::Gap(_) => self.state.handle_gap(Instant::now().into_std()),
                    Notice::Position(_) => {}
                },
                () = sleep_until(self.state.deadline().map(Instant::from_std)) => {}
            }
        }
    }

    /// Returns the result as of the last call of [`next`](Self::next), best match first.
    pub fn rows(&self) -> &[Match] {
        self.state.rows()
    }

    /// Returns false if the query's limit cut off further matches.
    pub fn is_complete(&self) -> bool {
        self.is_complete != Some(false)
    }

    fn start(&mut self) {
        let (client, directory) = (self.client.clone(), self.directory.clone());
        let query = self.query.clone();
        let on_outage = self.is_complete.map_or(OnOutage::Fail, |_| OnOutage::Retry);
        self.run.start(async move {
            match on_outage
                .run(|| client.lookup_page(&directory, &query))
                .await
            {
                Err(error) if error.status() == Some(Status::NotFound) => Ok(LookupPage {
                    matches: Vec::new(),
                    is_complete: true,
                }),
                result => result,
            }
        });
    }
}

impl Row for Match {
    fn path(&self) -> &str {
        &self.path
    }
}
