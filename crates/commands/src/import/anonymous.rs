//! The connection of a command without its token, which sees what the public sees.

use clap::{ArgMatches, Args, Command, Error, FromArgMatches};

use crate::connect::Connection;

/// Reads the flags of a [`Connection`], and must precede it, since that consumes them.
#[derive(Debug)]
pub(super) struct Anonymous(pub(super) Connection);

impl FromArgMatches for Anonymous {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let mut matches = matches.clone();
        matches.remove_one::<String>("token");
        Connection::from_arg_matches(&matches).map(Self)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        Self::from_arg_matches(matches).map(|updated| *self = updated)
    }
}

impl Args for Anonymous {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}
