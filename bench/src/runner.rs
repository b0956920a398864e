//! Runs the selected parts, stores their figures, and renders the page.
//!
//! Each part has its own process, so one that panics, hangs or leaves sockets open does not affect
//! the next. The results are saved after every part.

use std::fs;
use std::path::Path;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::NamedTempFile;

use crate::peers::servers::with_children;
use crate::provenance::Provenance;
use crate::results::{self, Record, Results, Run};
use crate::{Arguments, Part, page};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Fails at the end if any part failed.
pub(crate) fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let quick = arguments
        .quick
        .then(|| crate::target_dir().join("bench-quick"));
    let preview = arguments.out.clone().or(quick);
    let directory = preview
        .as_deref()
        .unwrap_or_else(|| Path::new("bench/results"));
    fs::create_dir_all(directory).with_context(|| format!("create {}", directory.display()))?;
    let path = directory.join("results.jsonl");
    let parts = match &arguments.parts[..] {
        [] if arguments.render => &[],
        [] => &Part::USUAL[..],
        parts => parts,
    };
    let (started, mut failed) = (Instant::now(), Vec::new());
    let mut results = Results::load(&path)?;
    for part in parts.iter().flat_map(|part| part.members()) {
        eprintln!("[{:>4} s] {}", started.elapsed().as_secs(), part.name());
        let run = measure(part, arguments)?;
        failed.extend(run.failed.then(|| part.name()));
        results.insert(run);
        results.save(&path)?;
    }
    let page = page::write(&Results::load(&path)?, preview.as_deref())?;
    eprintln!(
        "[{:>4} s] wrote {}",
        started.elapsed().as_secs(),
        page.display()
    );
    ensure!(failed.is_empty(), "failed parts: {}", failed.join(" "));
    Ok(())
}

fn measure(part: Part, arguments: &Arguments) -> anyhow::Result<Run> {
    let provenance = Provenance::read(&arguments.binary, arguments.quick)?;
    let started = Instant::now();
    let figures = run_child(part, arguments.part_timeout.map(Duration::from_secs));
    if let Err(error) = &figures {
        eprintln!("error: {} failed: {error:#}", part.name());
    }
    Ok(Run {
        part: part.name(),
        provenance,
        seconds: Some(started.elapsed().as_secs()),
        failed: figures.is_err(),
        figures: figures.unwrap_or_default(),
    })
}

fn run_child(part: Part, timeout: Option<Duration>) -> anyhow::Result<Vec<Record>> {
    let (output, started) = (NamedTempFile::new()?, Instant::now());
    let mut child = Command::new(std::env::current_exe()?)
        .args(["--child", &part.name(), "--child-output"])
        .arg(output.path())
        .args(std::env::args_os().skip(1))
        .spawn()?;
    loop {
        if let Some(status) = child.try_wait()? {
            ensure!(status.success(), "{status}");
            return results::read_figures(output.path());
        }
        if let Some(timeout) = timeout.filter(|it| started.elapsed() > *it) {
            kill_with_descendants(&mut child)?;
            bail!("timed out after {} s (`--part-timeout`)", timeout.as_secs());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn kill_with_descendants(child: &mut Child) -> anyhow::Result<()> {
    for pid in with_children(vec![child.id()])? {
        let pid = Pid::from_raw(pid.try_into()?).context("a process id is positive")?;
        let _already_exited = kill_process(pid, Signal::KILL);
    }
    child.wait()?;
    Ok(())
}
