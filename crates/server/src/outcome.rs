//! How a command of the server's side ends: its exit code, and what is said on stderr.

use std::io;
use std::process::ExitCode;

use commands::stderr::say;

use crate::config::{AccessError, ConfigError};

/// The command line or the configuration can't be used.
const BAD_USAGE: u8 = 2;

/// Says what went wrong and gives the exit code. A reader of stdout that left is no failure.
pub(crate) fn exit_code(result: anyhow::Result<()>) -> ExitCode {
    let Err(error) = result else {
        return ExitCode::SUCCESS;
    };
    if is_broken_pipe(&error) {
        return ExitCode::SUCCESS;
    }
    say!("tidings: {}", told(&error));
    if error.is::<ConfigError>() || error.is::<AccessError>() {
        ExitCode::from(BAD_USAGE)
    } else {
        ExitCode::FAILURE
    }
}

/// The error and its causes, each once: many a text ends with its cause already.
pub(crate) fn told(error: &anyhow::Error) -> String {
    let mut text = error.to_string();
    for cause in error.chain().skip(1).map(ToString::to_string) {
        if !text.ends_with(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let kind = error.downcast_ref::<io::Error>().map(io::Error::kind);
    kind == Some(io::ErrorKind::BrokenPipe)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cause_is_told_once() {
        let full = || io::Error::from(io::ErrorKind::StorageFull);
        let silent = anyhow::Error::new(full()).context("write a.toml");
        assert_eq!(told(&silent), format!("write a.toml: {}", full()));
        let telling = anyhow::Error::new(full()).context(format!("a.toml: {}", full()));
        assert_eq!(told(&telling), format!("a.toml: {}", full()));
    }
}
