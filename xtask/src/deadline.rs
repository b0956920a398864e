//! A deadline for Rust tests, which the standard harness lacks.
//!
//! The harness prints a line when a test finishes, and names each test that has run for a minute.
//! A run that prints nothing for a whole deadline therefore has only stuck tests left.

use std::io::{self, Read, Write};
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::{Context, bail, ensure};

/// Runs `command`, and kills it and its descendants if it prints nothing for `deadline`.
pub(crate) fn run(mut command: Command, deadline: Duration) -> anyhow::Result<()> {
    let spawned = command.stdout(Stdio::piped()).spawn();
    let mut child = spawned.with_context(|| format!("start {command:?}"))?;
    let mut stdout = child.stdout.take().expect("stdout is piped");
    let (sender, output) = mpsc::sync_channel(1);
    thread::spawn(move || {
        let mut buf = [0; 4096];
        while let Ok(len @ 1..) = stdout.read(&mut buf)
            && sender.send(buf[..len].to_vec()).is_ok()
        {}
    });
    loop {
        match output.recv_timeout(deadline) {
            Ok(bytes) => io::stdout().write_all(&bytes)?,
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => {
                kill_tree(&child.id().to_string())?;
                child.wait()?;
                bail!("no test finished within {deadline:?}; the stuck tests are named above");
            }
        }
    }
    let status = child.wait()?;
    ensure!(status.success(), "tests failed with {status}");
    Ok(())
}

/// Kills a process and its descendants. A process group would hide the tests from Ctrl-C.
fn kill_tree(pid: &str) -> anyhow::Result<()> {
    let children = Command::new("pgrep").args(["-P", pid]).output();
    let children = children.context("a test is stuck, and pgrep is needed to stop it")?;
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
        let error = run(stuck, Duration::ZERO).unwrap_err();
        assert!(error.to_string().starts_with("no test finished"), "{error}");
    }
}
