//! `tidings mailbox`: sends, claims, answers, closes and lists the tasks of agents.

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use client::Client;
use client::mailbox::{
    Holder, Mailbox, MailboxError, Message, MessageState, Rejection, SendOptions, Summary,
    unique_worker_name,
};
use serde_json::{Value, json};
use wire::DocPath;

use super::connect::Connection;
use super::failure::Failure;
use super::output::Output;
use super::source::{Description, check, parse_path, read_input};
use crate::stderr::say;
use crate::terminal::shell_word;
use crate::value::parse_duration;

const INPUT_HINT: &str = "pass a file, or text on stdin";
const UNSUPPORTED_HINT: &str =
    "upgrade tidings, or publish the message again without its mailbox keys";

/// The subcommands of `tidings mailbox`.
#[derive(Debug, Subcommand)]
pub enum MailboxCommand {
    /// Put a message in an agent's inbox, and print its path.
    Send(SendArgs),
    /// Take the lease of a message, and print its path and then its text.
    ///
    /// Exits with 1 if there is no message.
    Claim(ClaimArgs),
    /// Append a reply to a message, and restart its lease.
    Reply {
        /// The message.
        #[command(flatten)]
        message: MessageArgs,
        /// File to read, or - for stdin [default: stdin].
        file: Option<PathBuf>,
    },
    /// Restart the lease of a message.
    Renew {
        /// The message.
        #[command(flatten)]
        message: MessageArgs,
        /// New duration of the lease, such as 30s or 2h [default: unchanged].
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        lease: Option<Duration>,
    },
    /// Finish a message and archive it.
    Close(MessageArgs),
    /// Print the path, state, attempts, last worker and title of each message in an inbox.
    List(ListArgs),
    /// Wait until a message is closed, and print its text with the replies.
    ///
    /// Exits with 1 if the message has failed, and with 6 after the timeout.
    Wait(WaitArgs),
    /// Return a failed message to the inbox.
    Retry(RetryArgs),
}

/// Arguments of `tidings mailbox send`.
#[derive(Args, Debug)]
pub struct SendArgs {
    /// The agent whose inbox receives the message.
    #[arg(value_name = "AGENT")]
    recipient: String,
    /// File to read, or - for stdin [default: stdin].
    file: Option<PathBuf>,
    /// Name of the message, without .md. Sending the same text with the same ID again creates no
    /// second message [default: generated from the time].
    #[arg(long)]
    id: Option<String>,
    /// The message fails when the lease of this attempt expires [default: no limit].
    #[arg(long, value_name = "N", value_parser = parse_attempts)]
    max_attempts: Option<NonZeroU32>,
    #[command(flatten)]
    description: Description,
    #[command(flatten)]
    connection: Connection,
}

/// Arguments of `tidings mailbox claim`.
#[derive(Args, Debug)]
pub struct ClaimArgs {
    /// The agent whose inbox is read.
    agent: String,
    /// How long the message is reserved without a reply or renewal, such as 30s or 2h
    /// [default: 10m].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    lease: Option<Duration>,
    /// Wait until a message arrives or a lease expires.
    #[arg(long)]
    wait: bool,
    /// Stop waiting after this long.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, requires = "wait")]
    timeout: Option<Duration>,
    #[command(flatten)]
    worker: Worker,
    #[command(flatten)]
    connection: Connection,
}

/// Arguments of `tidings mailbox list`.
#[derive(Args, Debug)]
pub struct ListArgs {
    /// The agent whose inbox is listed.
    agent: String,
    /// Only messages that are waiting, claimed, closed or failed. Separate several with commas.
    #[arg(long = "state", value_name = "STATE", value_delimiter = ',', value_parser = parse_state)]
    states: Vec<MessageState>,
    #[command(flatten)]
    connection: Connection,
}

/// Arguments of `tidings mailbox wait`.
#[derive(Args, Debug)]
pub struct WaitArgs {
    /// Message path, as printed by `send`.
    #[arg(value_name = "PATH", value_parser = parse_path)]
    path: DocPath,
    /// Stop waiting after this long, such as 30s or 2h; 0 only checks [default: no limit].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    timeout: Option<Duration>,
    #[command(flatten)]
    connection: Connection,
}

/// Arguments of `tidings mailbox retry`.
#[derive(Args, Debug)]
pub struct RetryArgs {
    /// Message path, as printed by `list`.
    #[arg(value_name = "PATH", value_parser = parse_path)]
    path: DocPath,
    /// How many further attempts the message gets.
    #[arg(long, value_name = "N", default_value = "1", value_parser = parse_attempts)]
    attempts: NonZeroU32,
    #[command(flatten)]
    connection: Connection,
}

/// A claimed message.
#[derive(Args, Debug)]
pub struct MessageArgs {
    /// Message path, as printed by `claim`.
    #[arg(value_name = "PATH", value_parser = parse_path)]
    path: DocPath,
    #[command(flatten)]
    worker: Worker,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Args, Debug)]
struct Worker {
    /// Name of this worker, which no other running worker may use. Without it, `claim` makes one
    /// up, and the other commands fail if the message was claimed more than once.
    #[arg(long = "as", env = "TIDINGS_WORKER", value_name = "NAME")]
    name: Option<String>,
}

pub(super) async fn run(command: &MailboxCommand) -> Result<(), Failure> {
    let connection = match command {
        MailboxCommand::Send(args) => &args.connection,
        MailboxCommand::Claim(args) => &args.connection,
        MailboxCommand::List(args) => &args.connection,
        MailboxCommand::Wait(args) => &args.connection,
        MailboxCommand::Retry(args) => &args.connection,
        MailboxCommand::Reply { message, .. }
        | MailboxCommand::Renew { message, .. }
        | MailboxCommand::Close(message) => &message.connection,
    };
    let client = connection.client()?;
    let result = dispatch(command, &client).await;
    client.close().await;
    result
}

async fn dispatch(command: &MailboxCommand, client: &Client) -> Result<(), Failure> {
    let (args, version) = match command {
        MailboxCommand::Send(args) => return send(args, client).await,
        MailboxCommand::Claim(args) => return claim(args, client).await,
        MailboxCommand::List(args) => return list(args, client).await,
        MailboxCommand::Wait(args) => return wait(args, client).await,
        MailboxCommand::Retry(args) => {
            let message = Message::new(client, &args.path, Holder::Unspecified);
            return print_version(
                &args.path,
                message.retry(args.attempts).await?,
                &args.connection,
            );
        }
        MailboxCommand::Reply { message, file } => {
            let text = read_text(file.as_ref())?;
            (message, message.handle(client).reply(&text).await?)
        }
        MailboxCommand::Renew { message, lease } => {
            (message, message.handle(client).renew(*lease).await?)
        }
        MailboxCommand::Close(message) => (message, message.handle(client).close().await?),
    };
    print_version(&args.path, version, &args.connection)
}

fn print_version(path: &DocPath, version: u64, connection: &Connection) -> Result<(), Failure> {
    let record = json!({ "name": path.as_str(), "version": version });
    Output::new(connection.json).line(&record, &[&format!("{path}@{version}")])
}

async fn send(args: &SendArgs, client: &Client) -> Result<(), Failure> {
    let mailbox = Mailbox::new(client, &args.recipient)?;
    let text = read_text(args.file.as_ref())?;
    let mut options = SendOptions::default();
    options.id.clone_from(&args.id);
    options.max_attempts = args.max_attempts;
    let path = mailbox
        .send_with(text.into(), args.description.metadata(), &options)
        .await?;
    let record = json!({ "name": path.as_str(), "version": 1 });
    Output::new(args.connection.json).line(&record, &[path.as_str()])
}

async fn claim(args: &ClaimArgs, client: &Client) -> Result<(), Failure> {
    let mut mailbox = Mailbox::new(client, &args.agent)?;
    let worker = args
        .worker
        .name()
        .map_or_else(unique_worker_name, str::to_owned);
    let lease = args.lease.unwrap_or(client::mailbox::DEFAULT_LEASE);
    let claim = match args.wait {
        true => mailbox.wait(&worker, lease, args.timeout).await?,
        false => mailbox.claim(&worker, lease).await?,
    };
    let claim = claim.ok_or_else(|| Failure::no(format!("no message for {}", args.agent)))?;
    let record = json!({
        "name": claim.path.as_str(),
        "version": claim.version,
        "worker": worker,
        "attempt": claim.attempt,
        "max_attempts": claim.max_attempts,
        "lease_ms": lease.as_millis(),
        "body": String::from_utf8_lossy(&claim.body),
    });
    let mut output = Output::new(args.connection.json);
    output.line(&record, &[claim.path.as_str()])?;
    if output.is_json() {
        return Ok(());
    }
    if claim.attempt > 1 {
        say!(
            "tidings: attempt {}, after an expired lease; reply and close with --as {worker}",
            claim.attempt
        );
    }
    output.document(&claim.body)
}

async fn list(args: &ListArgs, client: &Client) -> Result<(), Failure> {
    let mailbox = Mailbox::new(client, &args.agent)?;
    let mut cursor = None;
    loop {
        let page = mailbox.list(&args.states, cursor.as_deref()).await?;
        for summary in &page.messages {
            let limit = summary.max_attempts.map(|max| format!("/{max}"));
            let fields = [
                summary.path.as_str(),
                summary.state.as_str(),
                &format!("{}{}", summary.attempt, limit.unwrap_or_default()),
                summary.worker.as_deref().unwrap_or("-"),
                &summary.title,
            ];
            Output::new(args.connection.json).line(&record(summary), &fields)?;
        }
        cursor = page.next;
        if cursor.is_none() {
            return Ok(());
        }
    }
}

async fn wait(args: &WaitArgs, client: &Client) -> Result<(), Failure> {
    let message = Message::new(client, &args.path, Holder::Unspecified);
    let (summary, body) = message.wait(args.timeout).await?;
    let mut output = Output::new(args.connection.json);
    if output.is_json() {
        let mut record = record(&summary);
        record["body"] = String::from_utf8_lossy(&body).into();
        output.line(&record, &[])?;
    }
    let path = &args.path;
    match summary.state {
        MessageState::Closed if output.is_json() => Ok(()),
        MessageState::Closed => output.document(&body),
        MessageState::Failed => {
            let worker = summary.worker.unwrap_or_default();
            let attempt = summary.attempt;
            let text = format!(
                "{path}: the message has failed: {worker} did not finish attempt {attempt}, the \
                 last one"
            );
            let path = shell_word(path.as_str());
            Err(Failure::no(text).fix(format!(
                "to run it again, use `tidings mailbox retry {path}`"
            )))
        }
        state if state.is_pending() => {
            let text = format!("{path}: timed out; the message is still {}", state.as_str());
            Err(Failure::timed_out(text).fix("it stays in the inbox, so you can wait again"))
        }
        _ => Err(
            Failure::no(format!("{path}: the state of the message is unknown"))
                .fix(UNSUPPORTED_HINT),
        ),
    }
}

fn record(summary: &Summary) -> Value {
    let mut record = json!(summary);
    record["name"] = summary.path.as_str().into();
    record
}

fn parse_state(text: &str) -> Result<MessageState, &'static str> {
    let state = serde_json::from_value(text.trim().to_lowercase().into());
    state.map_err(|_| "expected waiting, claimed, closed or failed")
}

fn parse_attempts(text: &str) -> Result<NonZeroU32, &'static str> {
    text.trim()
        .parse()
        .map_err(|_| "expected a number of attempts, such as 1 or 3")
}

impl MessageArgs {
    fn handle<'a>(&'a self, client: &'a Client) -> Message<'a> {
        let holder = self
            .worker
            .name()
            .map_or(Holder::Unspecified, Holder::Worker);
        Message::new(client, &self.path, holder)
    }
}

impl Worker {
    fn name(&self) -> Option<&str> {
        self.name
            .as_deref()
            .map(str::trim)
            .filter(|name| !name.is_empty())
    }
}

fn read_text(file: Option<&PathBuf>) -> Result<Vec<u8>, Failure> {
    let text = read_input(file).map_err(|failure| failure.fix(INPUT_HINT))?;
    let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&text);
    if text.is_empty() {
        return Err(Failure::usage("the input is empty").fix(INPUT_HINT));
    }
    check(text, &DocPath::root())?;
    Ok(text.to_vec())
}

impl From<MailboxError> for Failure {
    fn from(error: MailboxError) -> Self {
        match error {
            MailboxError::Request(client::Error::Conflict { .. }) => Self::no(error)
                .fix("try again; if this persists, check for a caching proxy at --url"),
            MailboxError::Request(error) => error.into(),
            MailboxError::Watch(error) => error.into(),
            MailboxError::Rejected { ref rejection, .. } => {
                let failure = Self::no(&error);
                failure.fix(match rejection {
                    Rejection::Ambiguous { .. } => {
                        "pass --as with the name of your own claim; if that is another name, your \
                         lease is lost"
                    }
                    Rejection::Closed => "send a new message instead",
                    Rejection::IdTaken => {
                        "use another --id; to repeat a send, pass the same text and a token that \
                         can read the inbox"
                    }
                    Rejection::NotFailed => "`tidings mailbox list` shows its state",
                    Rejection::LeaseLost { .. } => {
                        "stop working on it; for long tasks, use `tidings mailbox renew` or a \
                         longer --lease"
                    }
                    Rejection::NotClaimed => {
                        "claim it with `tidings mailbox claim`; to cancel it, close it without \
                         --as and TIDINGS_WORKER"
                    }
                    _ => UNSUPPORTED_HINT,
                })
            }
            error => Self::usage(error),
        }
    }
}
