//! How a client command ends without success: the exit code, and what is said on stderr.

use std::fmt::{self, Display};
use std::io;
use std::process::ExitCode;

use client::mailbox::is_message;
use client::{Error, ExchangeError, Refusal, WatchError};
use wire::{DocPath, Status};

use crate::stderr::say;
use crate::terminal::shell_word;

/// The exit codes that scripts may rely on. 0 is success.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Code {
    /// The answer is no: not found, a conflict, refused.
    No = 1,
    /// The command line can't be used.
    Usage = 2,
    /// There is no answer.
    Unreachable = 3,
    /// A token is missing, or the one at hand doesn't suffice.
    Unauthorised = 4,
    /// A gap was told, and `--fail-on-gap` was given.
    Gap = 5,
    /// `mailbox wait` reached its timeout.
    TimedOut = 6,
}

/// An end without success.
#[derive(Debug)]
pub struct Failure {
    code: Code,
    text: String,
    /// What mends it.
    fix: Option<String>,
    /// The reader of stdout left, which is no failure at all.
    is_broken_pipe: bool,
}

impl Failure {
    fn new(code: Code, text: impl Display) -> Self {
        Self {
            code,
            text: text.to_string(),
            fix: None,
            is_broken_pipe: false,
        }
    }

    /// The answer is no.
    pub fn no(text: impl Display) -> Self {
        Self::new(Code::No, text)
    }

    /// The command line can't be used.
    pub fn usage(text: impl Display) -> Self {
        Self::new(Code::Usage, text)
    }

    /// There is no answer.
    pub fn unreachable(text: impl Display) -> Self {
        Self::new(Code::Unreachable, text)
    }

    /// A token is missing, or the one at hand doesn't suffice.
    pub(crate) fn unauthorised(text: impl Display) -> Self {
        Self::new(Code::Unauthorised, text)
    }

    /// A gap was told to somebody who takes none. The gap itself is on stdout.
    pub(crate) fn gap() -> Self {
        Self::new(Code::Gap, "changes were missed")
    }

    /// What the command waited for has not happened yet.
    pub(crate) fn timed_out(text: impl Display) -> Self {
        Self::new(Code::TimedOut, text)
    }

    /// Adds what mends it.
    #[must_use]
    pub fn fix(mut self, fix: impl Display) -> Self {
        self.fix = Some(fix.to_string());
        self
    }

    /// Adds something to know beside what mends it.
    #[must_use]
    pub(crate) fn also(self, more: impl Display) -> Self {
        let told = match &self.fix {
            Some(fix) => format!("{fix}\n  {more}"),
            None => more.to_string(),
        };
        self.fix(told)
    }

    /// True if a token is missing, or lacks a permission.
    pub(crate) fn is_unauthorised(&self) -> bool {
        self.code == Code::Unauthorised
    }

    /// The message and its fix, as one string.
    pub(crate) fn with_fix(&self) -> String {
        let fix = self.fix.iter().map(|fix| format!("; {fix}"));
        self.text.clone() + &fix.collect::<String>()
    }

    /// Says what went wrong and gives the exit code.
    pub fn tell(&self) -> ExitCode {
        if self.is_broken_pipe {
            return ExitCode::SUCCESS;
        }
        say!("tidings: {}", self.text);
        if let Some(fix) = &self.fix {
            say!("  {fix}");
        }
        ExitCode::from(self.code as u8)
    }
}

impl Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for Failure {}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self {
            is_broken_pipe: error.kind() == io::ErrorKind::BrokenPipe,
            ..Self::no(&error)
        }
    }
}

impl From<serde_json::Error> for Failure {
    fn from(error: serde_json::Error) -> Self {
        io::Error::from(error).into()
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        if let Some(path) = closed_message(&refusal) {
            let path = shell_word(path.as_str());
            let fix = format!(
                "the message is closed; `tidings mailbox wait {path}` prints it with its replies"
            );
            return Self::no(refusal).fix(fix);
        }
        let (code, fix) = match refusal.status {
            Status::Unauthorized => (
                Code::Unauthorised,
                "pass a token with --token or TIDINGS_TOKEN; create one with `tidings token add`, \
                 or start the server with --dev",
            ),
            Status::NotPermitted if lacks_tokens(&refusal) => (
                Code::Unauthorised,
                "the server has no tokens; create one with `tidings token add`, or start the \
                 server with --dev",
            ),
            Status::NotPermitted => (
                Code::Unauthorised,
                "the token lacks this permission; check it with `tidings token list`",
            ),
            Status::Archived => (
                Code::No,
                "unless it was moved, restore it with `tidings archive --undo PATH`",
            ),
            Status::RateLimited => (Code::No, "wait a moment and try again"),
            _ => return Self::no(refusal),
        };
        Self::new(code, refusal).fix(fix)
    }
}

/// True if the server has no tokens. That has no status of its own, in Mark or over HTTP.
fn lacks_tokens(refusal: &Refusal) -> bool {
    let endings = ["requires auth configuration", "no tokens are configured"];
    endings.iter().any(|end| refusal.message.ends_with(end))
}

/// The mailbox message that `refusal` reports as archived. Restoring it could run its task again.
fn closed_message(refusal: &Refusal) -> Option<DocPath> {
    let path = DocPath::parse(refusal.message.strip_suffix(" is archived")?).ok()?;
    (refusal.status == Status::Archived && is_message(&path)).then_some(path)
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Refused(refusal) => refusal.into(),
            Error::Conflict {
                ref path, current, ..
            } => {
                let fix = if current == 0 {
                    "the document does not exist; omit --expect or use --expect 0".to_owned()
                } else {
                    format!(
                        "run `tidings fetch {path}`, merge your changes and publish with --expect \
                         {current}"
                    )
                };
                Self::no(error).fix(fix)
            }
            Error::Request(_) => Self::usage(error),
            Error::Unreachable {
                error: ExchangeError::Connect(_),
                ..
            }
            | Error::Answer { .. } => Self::new(Code::Unreachable, error).fix("check --url"),
            error => Self::new(Code::Unreachable, error),
        }
    }
}

impl From<WatchError> for Failure {
    fn from(error: WatchError) -> Self {
        match error {
            WatchError::Refused(refusal) => {
                let text = format!("watch refused: {refusal}");
                Self {
                    text,
                    ..Self::from(refusal)
                }
            }
            WatchError::Unreachable { .. } => Self::new(Code::Unreachable, error),
            error => Self::no(error),
        }
    }
}
