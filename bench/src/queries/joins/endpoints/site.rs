//! The open pages of one application.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{bail, ensure};
use client::http::HttpClient;
use testkit::process::ServerProcess;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_postgres::{AsyncMessage, NoTls};

use super::super::deliveries::Deliveries;
use super::super::trial::Trial;
use super::application::{Application, Endpoint};
use super::page::Page;
use crate::queries::fixture::{TIMEOUT, metric};

const CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// A signal can follow an acknowledgement, so pages are at rest only after this long without one.
const QUIET_TIME: Duration = Duration::from_millis(500);

/// One notification for each statement that writes a table. Writes to `last_seen` send none.
const NOTIFY_TRIGGERS: &str = "
    create function notify_table() returns trigger language plpgsql
    as $$ begin perform pg_notify('tables', tg_table_name); return null; end $$;
    create trigger notify after insert or update or delete on issues
    execute function notify_table();
    create trigger notify after insert or update or delete on comments
    execute function notify_table()";

/// A page's endpoint and user.
pub(super) type Address = (Endpoint, u32);

/// Needs a `LocalSet`. Dropping it closes the pages.
pub(crate) struct Site {
    pub(crate) application: Rc<Application>,
    pub(crate) pages: Vec<Rc<Page>>,
    /// The time that a browser needs from a first response to its subscription.
    pub(super) start_time: Duration,
    /// True if its pages refetch for verifications, and so never come to rest.
    pub(super) is_verified: bool,
    deliveries: Deliveries,
    tasks: JoinSet<()>,
}

impl Site {
    /// Its requests are recorded if there is a `server`.
    pub(in crate::queries::joins) async fn new(
        trial: &Trial,
        server: Option<&ServerProcess>,
        board_render_time: Duration,
    ) -> anyhow::Result<Self> {
        let mut application = Application::connect(&trial.cluster.url()).await?;
        application.board_render_time = board_render_time;
        if let Some(server) = server {
            application.tidings = Some(HttpClient::new(server.http_url().parse()?));
        }
        Ok(Self {
            application: Rc::new(application),
            pages: Vec::new(),
            start_time: Duration::ZERO,
            is_verified: false,
            deliveries: trial.deliveries.clone(),
            tasks: JoinSet::new(),
        })
    }

    /// Opens pages that poll.
    pub(super) fn open_polling(&mut self, addresses: &[Address]) {
        for address in addresses {
            let page = self.add(*address);
            self.spawn(page.poll());
        }
    }

    /// Opens pages that refetch after a `NOTIFY` for any of their tables, and adds its triggers.
    pub(super) async fn open_listening(
        &mut self,
        addresses: &[Address],
        trial: &Trial,
    ) -> anyhow::Result<()> {
        let senders = Endpoint::TRACKER.map(|endpoint| (endpoint, watch::Sender::new(())));
        for (endpoint, sender) in &senders {
            for address in addresses.iter().filter(|(other, _)| other == endpoint) {
                let page = self.add(*address);
                self.spawn(page.listen(sender.subscribe()));
            }
        }
        trial.cluster.sql(NOTIFY_TRIGGERS);
        let (client, mut driver) = tokio_postgres::connect(&trial.cluster.url(), NoTls).await?;
        let client = Rc::new(client);
        let keep_open = client.clone();
        self.spawn(async move {
            let _client = keep_open;
            while let Some(message) = poll_fn(|context| driver.poll_message(context)).await {
                let AsyncMessage::Notification(notification) = message? else {
                    continue;
                };
                for (endpoint, sender) in &senders {
                    if endpoint.written_tables().contains(&notification.payload()) {
                        sender.send_replace(());
                    }
                }
            }
            bail!("the listening connection has closed")
        });
        Ok(client.batch_execute("listen tables").await?)
    }

    /// Opens pages that follow their recordings, `concurrency` at a time, until each is subscribed.
    pub(crate) async fn open_live(
        &mut self,
        addresses: &[Address],
        server: SocketAddr,
        concurrency: usize,
    ) -> anyhow::Result<()> {
        for batch in addresses.chunks(concurrency) {
            let first = self.pages.len();
            for address in batch {
                let page = self.add(*address);
                self.spawn(page.follow(server, self.start_time, self.is_verified));
            }
            let is_open = |page: &Rc<Page>| page.is_resting.get() || page.requests.get() > 1;
            self.wait_until("open", || self.pages[first..].iter().all(is_open))
                .await?;
        }
        Ok(())
    }

    pub(super) async fn wait_for_rest(&self) -> anyhow::Result<()> {
        let mut requests = self.requests();
        let mut quiet_since = Instant::now();
        let is_at_rest = || {
            let is_busy = self.pages.iter().any(|page| !page.is_resting.get());
            if is_busy || requests != self.requests() {
                requests = self.requests();
                quiet_since = Instant::now();
            }
            quiet_since.elapsed() >= QUIET_TIME
        };
        self.wait_until("come to rest", is_at_rest).await
    }

    /// Fails unless every page at rest equals a fresh response. No write may be running.
    pub(super) async fn verify(&self) -> anyhow::Result<()> {
        self.deliveries.wait_for_writes().await?;
        self.wait_for_rest().await?;
        for page in &self.pages {
            let fresh = self.application.get_plain(page.endpoint, page.user).await?;
            ensure!(fresh == page.shown.get(), silent_miss(page));
        }
        Ok(())
    }

    /// Like [`Self::verify`], for a busy machine, where a quiet period does not prove rest.
    pub(crate) async fn wait_until_current(&self, server: &ServerProcess) -> anyhow::Result<()> {
        for page in &self.pages {
            let fresh = self.application.get_plain(page.endpoint, page.user).await?;
            let waiting = self.wait_until("refetch", || page.shown.get() == fresh);
            if let Err(error) = waiting.await {
                return Err(error.context(describe_stale(page, server)?));
            }
        }
        Ok(())
    }

    /// The number of requests that the application has answered.
    pub(super) fn requests(&self) -> usize {
        self.application.log.borrow().len()
    }

    pub(super) async fn wait_until(
        &self,
        goal: &str,
        mut is_reached: impl FnMut() -> bool,
    ) -> anyhow::Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        while !is_reached() {
            if let Some(error) = self.deliveries.lock().failure.take() {
                bail!("a page failed: {error:#}");
            }
            ensure!(
                Instant::now() < deadline,
                "pages did not {goal} within {TIMEOUT:?}"
            );
            sleep(CHECK_INTERVAL).await;
        }
        Ok(())
    }

    fn add(&mut self, (endpoint, user): Address) -> Rc<Page> {
        let application = self.application.clone();
        let page = Page::new(endpoint, user, application, self.deliveries.clone());
        self.pages.push(page.clone());
        page
    }

    fn spawn(&mut self, task: impl Future<Output = anyhow::Result<()>> + 'static) {
        let deliveries = self.deliveries.clone();
        self.tasks.spawn_local(async move {
            if let Err(error) = task.await {
                deliveries.lock().failure.get_or_insert(error);
            }
        });
    }
}

fn silent_miss(page: &Page) -> String {
    let endpoint = page.endpoint.name();
    format!("silent miss in the {endpoint} of user {}", page.user)
}

/// An overloaded machine makes requests slow, so a page can be out of date without a miss.
fn describe_stale(page: &Page, server: &ServerProcess) -> anyhow::Result<String> {
    let waiting_signals = metric(server, "tidings_recordings_waiting_signals")?;
    let address = format!("the {} of user {}", page.endpoint.name(), page.user);
    Ok(if !page.is_resting.get() {
        format!("{address} is out of date, and is refetching or subscribing")
    } else if waiting_signals > 0 {
        format!("{address} is out of date, and {waiting_signals} signals wait for `refetch_budget`")
    } else {
        silent_miss(page)
    })
}
