//! A client that keeps signing in as another user, disconnecting and resuming.

use std::cell::RefCell;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, ensure};
use client::subscriber::Subscriber;
use hyper::Request;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use tokio_postgres::types::ToSql;

use super::super::clients::token;
use super::super::replica::Replica;
use super::super::workloads::TRACKER;
use super::{ACTIVE_USERS, RESPONSE_LEN_MAX, Soak};
use crate::queries::fixture::TIMEOUT;
use crate::resuming_socket::ResumingSocket;
use crate::soak::random;

/// The rows of the table `users`.
const USERS: u64 = 5_000;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// One subscription, and the statement that reads the same rows from Postgres.
struct View {
    sql: String,
    params: Vec<i32>,
    scope: RefCell<String>,
    replica: RefCell<Replica>,
}

pub(super) async fn churn(soak: Rc<Soak>, end: Instant) -> anyhow::Result<()> {
    let pause = || sleep(soak.round.mul_f64(random(1_000) as f64 / 1e3));
    pause().await;
    while Instant::now() < end {
        let is_active = random(4) > 0;
        let users = if is_active {
            ACTIVE_USERS.into()
        } else {
            USERS
        };
        let user = random(users) as u32 + 1;
        let (mut socket, views) = sign_in(&soak, user).await?;
        for visit in (0..=random(3)).take_while(|_| Instant::now() < end) {
            soak.totals.connections.update(|total| total + 1);
            let is_resume = u64::from(visit > 0);
            soak.totals.resumes.update(|total| total + is_resume);
            let rounds = if random(50) == 0 { 30 } else { 1 + random(2) };
            let stay = async {
                for _ in (0..rounds).take_while(|_| Instant::now() < end) {
                    let _quiet = soak.writing.read().await;
                    for view in &views {
                        view.compare(&soak).await?;
                    }
                }
                pause().await;
                Ok(())
            };
            let outcome = tokio::select! {
                outcome = stay => outcome,
                outcome = follow(&mut socket, &views) => outcome,
            };
            let cause = &socket.last_error;
            outcome.with_context(|| format!("user {user}, connection {visit} ({cause})"))?;
            socket.disconnect();
            pause().await;
        }
    }
    Ok(())
}

/// Half of the users have declared queries. The others start from the rows of `POST /v1/live`, as
/// a page that a server has rendered does.
async fn sign_in(soak: &Soak, user: u32) -> anyhow::Result<(ResumingSocket, Vec<View>)> {
    let views = views(user);
    let is_posted = random(2) == 0;
    let mut subscribers = Vec::new();
    for view in &views {
        let mut since = None;
        if is_posted {
            let body =
                json!({"sql": view.sql, "params": view.params, "user": user, "connection": {}});
            let request = Request::post("/").header("content-type", "application/json");
            let posting = soak
                .http
                .call("/v1/live", request, body.to_string(), RESPONSE_LEN_MAX);
            let snapshot: Value = serde_json::from_slice(&posting.await?)?;
            let member = |name: &str| snapshot[name].as_str().context("incomplete response");
            view.scope.replace(format!("live:{}", member("handle")?));
            view.replica
                .replace(Replica(snapshot["rows"].as_array().cloned()));
            since = Some(member("cursor")?.parse()?);
            soak.totals.handles.update(|total| total + 1);
        }
        let scope = view.scope.borrow().clone();
        subscribers.push(Subscriber::new(scope, since, Instant::now()));
    }
    let source = Ipv4Addr::new(127, 0, 0, 1 + (user % 250) as u8);
    let mut socket =
        ResumingSocket::with_subscribers(vec![soak.server.http()], source, subscribers);
    socket.hello["token"] = token(user)?.into();
    Ok((socket, views))
}

/// The queries of `tracker.toml`, with placeholders and with the policy of `board` as a condition.
fn views(user: u32) -> Vec<View> {
    const MEMBER: &str = "$1 and p.team_id in (select team_id from members where user_id = $2)";
    let project = TRACKER.group(user);
    let params = [vec![project, user], vec![project + 97_999], vec![user]];
    let statements = TRACKER.queries.split(r#"""""#).skip(1).step_by(2);
    let queries = statements.zip(params).zip((TRACKER.scopes)(project));
    let views = queries.map(|((sql, params), scope)| View {
        sql: sql
            .replace(":project", MEMBER)
            .replace(":issue", "$1")
            .replace("claims.sub", "$1"),
        params: params.into_iter().map(u32::cast_signed).collect(),
        scope: scope.into(),
        replica: RefCell::default(),
    });
    views.collect()
}

/// Applies frames to `views`. Returns only after an error.
async fn follow(socket: &mut ResumingSocket, views: &[View]) -> anyhow::Result<()> {
    loop {
        let frame = socket.next().await?;
        let scope = frame["scope"].as_str().unwrap_or_default();
        let id = frame["id"].as_str().and_then(|id| id.parse::<usize>().ok());
        for (index, view) in views.iter().enumerate() {
            if frame["t"] == "ack" && id == Some(index) {
                view.scope.replace(scope.to_owned());
            } else if *view.scope.borrow() == scope {
                let applied = view.replica.borrow_mut().apply(&frame);
                applied.with_context(|| format!("{frame} does not fit {:?}", view.rows()))?;
            }
        }
    }
}

impl View {
    fn rows(&self) -> Option<Vec<Value>> {
        self.replica.borrow().rows()
    }

    /// Waits until the rows equal the database's. No write may be running.
    async fn compare(&self, soak: &Soak) -> anyhow::Result<()> {
        let sql = format!("select to_json(result)::text from ({}) result", self.sql);
        let params = self.params.iter().map(|param| param as &(dyn ToSql + Sync));
        let rows = soak.database.query(&sql, &Vec::from_iter(params)).await?;
        let expected = rows.iter().map(|row| serde_json::from_str(row.get(0)));
        let expected = Some(expected.collect::<Result<Vec<Value>, _>>()?);
        let deadline = Instant::now() + TIMEOUT;
        while self.rows() != expected {
            ensure!(
                Instant::now() < deadline,
                "silent miss in {} with {:?}: the client has {}, and Postgres {}",
                self.scope.borrow(),
                self.params,
                json!(self.rows()),
                json!(expected)
            );
            sleep(POLL_INTERVAL).await;
        }
        soak.totals.comparisons.update(|total| total + 1);
        Ok(())
    }
}
