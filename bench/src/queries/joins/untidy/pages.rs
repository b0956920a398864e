//! Clients that keep their rows and `lagging` flags. Each user has one WebSocket.

use std::cell::{Ref, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, bail};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::super::clients::{ARRIVAL_INTERVAL, query_name, token};
use super::super::deliveries::Deliveries;
use super::super::replica::Replica;
use super::super::session::Session;
use super::workload::{HOT_QUERY, statement};
use super::{POLL_INTERVAL, wait_until};
use crate::clock;
use crate::queries::fixture::TIMEOUT;
use crate::resuming_socket::ResumingSocket;

/// Several times what a polled or slowed result needs to catch up.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(30);

/// With many more waiting for their first rows, the server would refuse some, and they back off.
const WAVE_USERS: u32 = 250;

type Shared = Rc<RefCell<BTreeMap<(u32, &'static str), Page>>>;

pub(super) struct Pages {
    server: SocketAddr,
    deliveries: Deliveries,
    /// By user and query.
    pages: Shared,
    clients: RefCell<JoinSet<()>>,
}

/// One subscription.
#[derive(Default)]
struct Page {
    /// The value of `:id`.
    id: u32,
    replica: Replica,
    is_lagging: bool,
    has_lagged: bool,
    opened_at: Duration,
    time_to_rows: Option<Duration>,
}

impl Pages {
    pub(super) fn new(server: SocketAddr, deliveries: Deliveries) -> Self {
        Self {
            server,
            deliveries,
            pages: Rc::default(),
            clients: RefCell::default(),
        }
    }

    /// Connects a new user, without waiting for the rows.
    pub(super) fn open(&self, user: u32, queries: &[&'static str], id: u32) {
        for &query in queries {
            let page = Page {
                id,
                opened_at: clock::now(),
                ..Page::default()
            };
            self.pages.borrow_mut().insert((user, query), page);
        }
        let scopes = queries.iter().map(|query| format!("query:{query}?id={id}"));
        let source = Ipv4Addr::new(127, 0, 0, 1 + (user % 250) as u8);
        let socket = ResumingSocket::new(vec![self.server], source, &Vec::from_iter(scopes));
        let client = Client {
            user,
            queries: queries.to_vec(),
            pages: Rc::clone(&self.pages),
            deliveries: self.deliveries.clone(),
        };
        self.clients.borrow_mut().spawn_local(async move {
            if let Err(error) = client.follow(socket).await {
                client.deliveries.lock().failure.get_or_insert(error);
            }
        });
    }

    /// Opens `queries` for the users from 1 to `users`, and the hot row for user 0.
    pub(super) async fn open_for_users(
        &self,
        users: u32,
        queries: &[&'static str],
    ) -> anyhow::Result<()> {
        self.open(0, &[HOT_QUERY], 1);
        for user in 1..=users {
            self.open(user, queries, user);
            sleep(ARRIVAL_INTERVAL).await;
            if user % WAVE_USERS == 0 {
                self.wait_for_rows(TIMEOUT).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn wait_for_rows(&self, limit: Duration) -> anyhow::Result<()> {
        let have_rows = async || {
            self.check()?;
            anyhow::Ok(self.all().values().all(|page| page.time_to_rows.is_some()))
        };
        wait_until("the first rows", limit, have_rows).await
    }

    /// Waits until all have rows, and none is lagging.
    pub(super) async fn wait_for_stream(&self) -> anyhow::Result<()> {
        self.wait_for_rows(TIMEOUT).await?;
        let are_current = async || {
            self.check()?;
            anyhow::Ok(self.all().values().all(|page| !page.is_lagging))
        };
        wait_until("`lagging` to end", TIMEOUT, are_current).await
    }

    /// How many results of the users from 1 to `users` have been `lagging` since the last call.
    pub(super) fn take_lagged(&self, users: u32) -> usize {
        let mut count = 0;
        for ((user, _), page) in self.pages.borrow_mut().iter_mut() {
            count += usize::from(page.has_lagged && (1..=users).contains(user));
            page.has_lagged = page.is_lagging;
        }
        count
    }

    /// The age of the oldest write that a result lacks although it is not `lagging`.
    pub(super) fn unreported_delay(&self) -> Duration {
        let pages = self.all();
        let now = clock::now();
        let mut longest = Duration::ZERO;
        for (user, changes) in &self.deliveries.lock().pending {
            for change in changes {
                if !pages[&(*user, change.query)].is_lagging {
                    longest = longest.max(now.saturating_sub(change.written));
                }
            }
        }
        longest
    }

    /// The longest that any user after `user` has waited for a result.
    pub(super) fn longest_time_to_rows_after(&self, user: u32) -> Duration {
        let pages = self.all();
        let later = pages.range((user + 1, "")..);
        let times = later.filter_map(|(_, page)| page.time_to_rows);
        times.max().unwrap_or_default()
    }

    /// Waits for all results to equal the database's, in every column and in their order. Returns
    /// how many never do. No write may be running.
    pub(super) async fn count_differing(&self, database: &Session) -> anyhow::Result<usize> {
        let mut differing = Vec::new();
        for (key, page) in self.all().iter() {
            differing.push((*key, statement(key.1).replace(":id", &page.id.to_string())));
        }
        let mut expected: HashMap<String, Option<Vec<Value>>> = HashMap::new();
        for (_, sql) in &differing {
            if !expected.contains_key(sql) {
                let rows = database.select(sql).await?;
                expected.insert(sql.clone(), Some(rows));
            }
        }
        let deadline = clock::now() + COMPARISON_TIMEOUT;
        while !differing.is_empty() && clock::now() < deadline {
            sleep(POLL_INTERVAL).await;
            self.check()?;
            differing.retain(|(key, sql)| self.all()[key].replica.rows() != expected[sql]);
        }
        if let Some((key, sql)) = differing.first() {
            let rows = json!(self.all()[key].replica.rows());
            eprintln!(
                "  {key:?} has {rows}, and the database {}",
                json!(expected[sql])
            );
        }
        Ok(differing.len())
    }

    fn all(&self) -> Ref<'_, BTreeMap<(u32, &'static str), Page>> {
        self.pages.borrow()
    }

    fn check(&self) -> anyhow::Result<()> {
        if let Some(error) = self.deliveries.lock().failure.take() {
            bail!("a client failed: {error:#}");
        }
        Ok(())
    }
}

struct Client {
    user: u32,
    queries: Vec<&'static str>,
    pages: Shared,
    deliveries: Deliveries,
}

impl Client {
    /// Returns only after a permanent error.
    async fn follow(&self, mut socket: ResumingSocket) -> anyhow::Result<()> {
        socket.hello["token"] = token(self.user)?.into();
        loop {
            let frame = socket.next().await?;
            self.receive(&frame)
                .with_context(|| format!("{frame} does not fit the rows"))?;
        }
    }

    fn receive(&self, frame: &Value) -> Option<()> {
        let name = query_name(frame["scope"].as_str().unwrap_or_default());
        let Some(&query) = self.queries.iter().find(|query| **query == name) else {
            return Some(());
        };
        let now = clock::now();
        let mut pages = self.pages.borrow_mut();
        let page = pages.get_mut(&(self.user, query))?;
        page.replica.apply(frame)?;
        let entries = frame["rows"].as_array().or_else(|| frame["set"].as_array());
        if entries.is_some() || frame["lagging"].is_boolean() {
            page.is_lagging = frame["lagging"] == true;
            page.has_lagged |= page.is_lagging;
        }
        if entries.is_some() {
            page.time_to_rows.get_or_insert(now - page.opened_at);
        }
        for entry in entries.into_iter().flatten() {
            self.deliveries
                .receive(self.user, query, &entry["row"], now);
        }
        Some(())
    }
}
