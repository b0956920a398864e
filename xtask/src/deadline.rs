//! A deadline for tests, which Rust's standard harness lacks, and for downloads.
//!
//! A harness prints something when a test finishes, and Rust's names those that run for a minute.
//! A run that prints nothing for a whole deadline therefore has only stuck tests left.

use std::io::{self, Read, Write};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::Context;

/// Several times what the slowest test takes on two busy cores.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(300);

/// Runs `command`, and copies both its output streams to `sink`. If it prints nothing for
/// `deadline`, kills it and its descendants, and returns `None`.
pub(crate) fn run(
    command: &mut Command,
    deadline: Duration,
    sink: &mut impl Write,
) -> anyhow::Result<Option<ExitStatus>> {
    let (mut pipe, writer) = io::pipe()?;
    command.stdin(Stdio::null());
    let spawned = command.stdout(writer.try_clone()?).stderr(writer).spawn();
    let mut child = spawned.with_context(|| format!("start {command:?}"))?;
    // It holds the pipe's write end, which must be closed for the reader to see the end.
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let (sender, output) = mpsc::sync_channel(1);
    thread::spawn(move || {
        let mut buf = [0; 4096];
        while let Ok(len @ 1..) = pipe.read(&mut buf)
            && sender.send(buf[..len].to_vec()).is_ok()
        {}
    });
    loop {
        match output.recv_timeout(deadline) {
            Ok(bytes) => sink.write_all(&bytes)?,
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => {
                kill_tree(&child.id().to_string())?;
                child.wait()?;
                return Ok(None);
            }
        }
    }
    Ok(Some(child.wait()?))
}

/// Kills a process and its descendants. A process group would hide the tests from Ctrl-C.
fn kill_tree(pid: &str) -> anyhow::Result<()> {
    let children = Command::new("pgrep").args(["-P", pid]).output();
    let children = children.context("a command is stuck, and pgrep is needed to stop it")?;
    Command::new("kill").args(["-KILL", pid]).output()?;
    String::from_utf8(children.stdout)?
        .lines()
        .try_for_each(kill_tree)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stuck_command_is_killed() {
        let mut stuck = Command::new("tail");
        stuck.args(["-f", "/dev/null"]);
        let status = run(&mut stuck, Duration::ZERO, &mut io::sink()).unwrap();
        assert_eq!(status, None);
    }
}
