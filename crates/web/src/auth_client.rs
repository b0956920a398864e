//! Asks an application's back end who may join a channel or publish to it.
//!
//! The question is a POST with the caller's token, the right, the channel and its params. An
//! answer of 2xx is a yes, 401, 403 and 404 are a no, and everything else says that it could not
//! be decided: another status, no connection, no answer in time, or too many questions at once.
//!
//! An answer is remembered for a moment, so that a herd of the same asks once. It counts only under
//! the grants that it was asked under, also if they changed while it was on its way. One that could
//! not be decided isn't remembered. The log has it once until the back end answers again, or
//! strangers could fill it.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use auth::Claims;
use channels::{Declaration, Environment, Now, Outcome, Question, Right, Verdict};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, COOKIE, HeaderValue};
use hyper::http::uri::Authority;
use hyper::{Request, StatusCode, Uri};
use proxy::{HttpClient, error_chain, http_client};
use quota::{Account, FairSemaphore};
use serde_json::{Value, json};
use source::{BoxFuture, ForwardedCookies, Principal};
use thiserror::Error;
use tidings_http::Context;
use tokio::time::timeout;
use tracing::{info, warn};

use crate::session_effect::{SessionEffect, mark_as_lookup};

/// A back end that is slower than this leaves its clients waiting for no reason.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// Questions under way to all back ends together.
const QUESTIONS_MAX: usize = 256;

/// Questions under way to one back end: what a small one answers at once. It is a part of all, so
/// that one that hangs leaves turns to the others.
const BACK_END_QUESTIONS_MAX: usize = 64;

/// How long an answer is remembered.
const MEMORY: Duration = Duration::from_secs(5);

/// Answers that are remembered; beyond it all are forgotten.
const ANSWERS_MAX: usize = 10_000;

/// Bytes of a response that names the user.
const USER_RESPONSE_LEN_MAX: usize = 16 << 10;

/// The server's clock and authorisation client, for the channels.
#[derive(Debug)]
pub(crate) struct ChannelEnvironment {
    context: Arc<Context>,
    client: Arc<AuthClient>,
    /// How often the cached responses were invalidated, besides by changes of the grants.
    invalidations: AtomicU64,
}

impl ChannelEnvironment {
    pub(crate) fn new(context: Arc<Context>) -> Self {
        Self {
            context,
            client: Arc::default(),
            invalidations: AtomicU64::new(0),
        }
    }
}

impl Environment for ChannelEnvironment {
    fn now(&self) -> Now {
        Now {
            elapsed: self.context.started.elapsed(),
            unix_ms: self.context.now().as_millisecond().try_into().unwrap_or(0),
        }
    }

    fn ask(&self, question: Question, principal: Principal) -> BoxFuture<Outcome> {
        let revision =
            self.context.authority.revision() + self.invalidations.load(Ordering::SeqCst);
        let cookies = principal.cookies.clone();
        let account = principal.account();
        let (client, credentials) = (
            self.client.clone(),
            Credentials::of(principal, question.topic().declaration()),
        );
        // A task, so that a cancelled request still counts against the back end's limit.
        let task = tokio::spawn(async move {
            client
                .ask(
                    &question,
                    credentials,
                    cookies.as_deref(),
                    revision,
                    account,
                )
                .await
        });
        Box::pin(async { task.await.unwrap_or_else(|_| Verdict::Undecided.into()) })
    }

    fn forget_outcomes(&self) {
        self.invalidations.fetch_add(1, Ordering::SeqCst);
    }
}

/// The header values by which an endpoint identifies the caller.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Credentials {
    authorization: Option<String>,
    cookie: Option<String>,
}

impl Credentials {
    /// An endpoint that did not ask for unverified tokens may assume that every token is valid.
    fn of(principal: Principal, channel: &Declaration) -> Self {
        let token = principal
            .token
            .filter(|_| !principal.is_unverified || channel.forwards_token());
        let is_forwarded = |pair: &&str| {
            let (name, _) = pair.split_once('=').unwrap_or_default();
            channel.forwarded_cookies().iter().any(|it| it == name)
        };
        let pairs = principal
            .cookies
            .iter()
            .flat_map(|cookies| cookies.header.split("; "));
        let pairs: Vec<_> = pairs.filter(is_forwarded).collect();
        Self {
            authorization: token.map(|token| format!("Bearer {token}")),
            cookie: (!pairs.is_empty()).then(|| pairs.join("; ")),
        }
    }
}

/// Reads the 2xx response of an endpoint that authenticates callers. It may have the form that
/// Centrifugo's proxies use, where `error` or `disconnect` denies and `result` holds the user.
async fn read_outcome(body: Incoming) -> Result<Outcome, Undecided> {
    let body = Limited::new(body, USER_RESPONSE_LEN_MAX).collect().await;
    let body = match body {
        Ok(body) => body.to_bytes(),
        Err(error) if error.is::<LengthLimitError>() => return Err(Undecided::BodyTooLarge),
        Err(_) => return Err(Undecided::Body),
    };
    let json: Value = auth::json::from_slice(&body).unwrap_or_default();
    if json["error"].is_object() || json["disconnect"].is_object() {
        return Ok(Verdict::Denied.into());
    }
    let members = json["result"].as_object().or_else(|| json.as_object());
    let user = members.and_then(|it| Claims::new(it.clone(), None).id("user"));
    Ok(Outcome {
        verdict: Verdict::Allowed,
        user: user.map(Arc::from),
    })
}

/// Asks back ends.
struct AuthClient {
    /// Made when it is first needed: the roots of the system are read for it.
    client: OnceLock<HttpClient>,
    turns: FairSemaphore,
    /// The turns of each back end, by its host and port; declarations bound their number.
    own_turns: Mutex<HashMap<String, FairSemaphore>>,
    answers: Mutex<HashMap<Asked, (Outcome, Instant)>>,
    /// The URLs that did not decide when they were asked last; declarations bound their number.
    troubled: Mutex<HashSet<String>>,
    /// The URLs that have responded.
    responded: Mutex<HashSet<String>>,
}

/// Why a question was not decided.
#[derive(Debug, Error)]
enum Undecided {
    #[error("timed out after {} s", ANSWER_TIMEOUT.as_secs())]
    Late,
    #[error("the response body is incomplete")]
    Body,
    #[error("the response body exceeds {USER_RESPONSE_LEN_MAX} bytes")]
    BodyTooLarge,
    #[error("the token or cookie is not a valid header value")]
    Token,
    #[error("unexpected status {0}; expected 2xx to allow, or 401, 403 or 404 to deny")]
    Status(StatusCode),
    #[error("{}", error_chain(.0))]
    Unreachable(#[from] hyper_util::client::legacy::Error),
    #[error("invalid URL: {0}")]
    Url(hyper::http::Error),
}

/// What an answer is about.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Asked {
    topic: String,
    right: Right,
    credentials: Credentials,
    /// Changes with the grants, and when a user is disconnected.
    revision: u64,
}

impl Default for AuthClient {
    fn default() -> Self {
        Self {
            client: OnceLock::new(),
            turns: FairSemaphore::new(QUESTIONS_MAX),
            own_turns: Mutex::default(),
            answers: Mutex::default(),
            troubled: Mutex::default(),
            responded: Mutex::default(),
        }
    }
}

impl AuthClient {
    /// Asks, or remembers what was answered under the same revision of the grants. Cancel-safe.
    async fn ask(
        &self,
        question: &Question,
        credentials: Credentials,
        cookies: Option<&ForwardedCookies>,
        revision: u64,
        account: Account,
    ) -> Outcome {
        let asked = Asked {
            topic: question.topic().as_str().to_owned(),
            right: question.right(),
            credentials,
            revision,
        };
        if let Some(outcome) = self.remembered(&asked) {
            return outcome;
        }
        let answer = timeout(
            ANSWER_TIMEOUT,
            self.send(question, &asked.credentials, cookies, account),
        )
        .await;
        let answer = answer.unwrap_or(Err(Undecided::Late));
        self.note(question.url(), answer.as_ref().err());
        let Ok(outcome) = answer else {
            return Verdict::Undecided.into();
        };
        let mut answers = self.answers();
        if answers.len() >= ANSWERS_MAX {
            answers.clear();
        }
        answers.insert(asked, (outcome.clone(), Instant::now()));
        outcome
    }

    /// Logs when a back end begins to fail, and when it decides again. True if either is news.
    fn note(&self, url: &str, trouble: Option<&Undecided>) -> bool {
        let mut troubled = self.troubled.lock().unwrap_or_else(PoisonError::into_inner);
        let is_news = match trouble {
            Some(_) => troubled.insert(url.to_owned()),
            None => troubled.remove(url),
        };
        match trouble {
            Some(cause) if is_news => warn!(url, %cause, "authorisation endpoint failed"),
            None if is_news => info!(url, "authorisation endpoint recovered"),
            _ => {}
        }
        is_news
    }

    fn remembered(&self, asked: &Asked) -> Option<Outcome> {
        let answers = self.answers();
        let (outcome, at) = answers.get(asked)?;
        (at.elapsed() < MEMORY).then(|| outcome.clone())
    }

    async fn send(
        &self,
        question: &Question,
        credentials: &Credentials,
        cookies: Option<&ForwardedCookies>,
        account: Account,
    ) -> Result<Outcome, Undecided> {
        let topic = question.topic();
        let body = json!({
            "right": question.right().as_str(),
            "channel": topic.declaration().name(),
            "params": topic.params(),
            "scope": topic.as_str(),
        });
        let mut request = Request::post(question.url())
            .header(CONTENT_TYPE, "application/json")
            .body(Full::from(body.to_string()))
            .map_err(Undecided::Url)?;
        for (name, value) in [
            (AUTHORIZATION, &credentials.authorization),
            (COOKIE, &credentials.cookie),
        ] {
            let Some(value) = value else { continue };
            let mut value = HeaderValue::try_from(value).map_err(|_| Undecided::Token)?;
            value.set_sensitive(true);
            request.headers_mut().insert(name, value);
        }
        mark_as_lookup(request.headers_mut());
        // Its own turn first: who waits for that holds none of the others'.
        let own_turns = self.turns_of(request.uri());
        let _own_turn = own_turns.acquire(account.clone()).await;
        let _turn = self.turns.acquire(account).await;
        let response = self
            .client
            .get_or_init(http_client)
            .request(request)
            .await?;
        self.log_first_response(question.url(), response.status());
        // A denial often deletes the cookie, and ends the subscription anyway.
        if let Some((sent, cookies)) = credentials.cookie.as_ref().zip(cookies)
            && response.status().is_success()
        {
            let effect = SessionEffect::of(sent, response.headers());
            effect.report(question.url());
            if effect == SessionEffect::Replaced {
                cookies.mark_replaced();
            }
        }
        match response.status() {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN | StatusCode::NOT_FOUND => {
                Ok(Verdict::Denied.into())
            }
            status if status.is_success() => match topic.declaration().forwards_credentials() {
                true => read_outcome(response.into_body()).await,
                false => Ok(Verdict::Allowed.into()),
            },
            status => Err(Undecided::Status(status)),
        }
    }

    /// A wrong URL or a CSRF check denies every caller, and callers cannot see why.
    fn log_first_response(&self, url: &str, status: StatusCode) {
        let mut responded = self
            .responded
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if !responded.contains(url) && responded.insert(url.to_owned()) && status.is_client_error()
        {
            info!(
                url,
                %status,
                "the authorisation endpoint denied its first request; if it denies all, check its \
                 URL, its CSRF exemption and the channel's `forward_cookies`"
            );
        }
    }

    fn turns_of(&self, url: &Uri) -> FairSemaphore {
        let back_end = url.authority().map_or("", Authority::as_str);
        let mut turns = self
            .own_turns
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let of_new = || FairSemaphore::new(BACK_END_QUESTIONS_MAX);
        turns
            .entry(back_end.to_owned())
            .or_insert_with(of_new)
            .clone()
    }

    fn answers(&self) -> MutexGuard<'_, HashMap<Asked, (Outcome, Instant)>> {
        self.answers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for AuthClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthClient").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_back_end_that_fails_is_logged_with_its_cause_and_once() {
        let client = AuthClient::default();
        let (one, other) = ("http://one/may", "http://other/may");
        let trouble = Undecided::Status(StatusCode::MOVED_PERMANENTLY);
        assert!(trouble.to_string().contains("301"), "{trouble}");
        assert!(!client.note(one, None));
        for (url, trouble, is_news) in [
            (one, Some(&trouble), true),
            (one, Some(&trouble), false),
            (other, Some(&trouble), true),
            (one, None, true),
            (one, None, false),
            (one, Some(&Undecided::Late), true),
        ] {
            assert_eq!(client.note(url, trouble), is_news, "{url} {trouble:?}");
        }
    }
}
