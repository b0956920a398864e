//! The limit on open files, which bounds the number of TCP connections.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Stands in for an unlimited value. It is Linux's default ceiling, `fs.nr_open`.
const UNLIMITED: u64 = 1 << 20;

/// Raises this process's soft limit as far as possible, and returns it.
pub(crate) fn raise_limit() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let soft = current.unwrap_or(UNLIMITED);
    // macOS reports no hard limit, but rejects values above `kern.maxfilesperproc`.
    let candidates = std::iter::successors(maximum.or(Some(UNLIMITED)), |it| Some(it / 2));
    let raised = candidates.take_while(|it| *it > soft).find(|it| {
        let current = Some(*it);
        setrlimit(Resource::Nofile, Rlimit { current, maximum }).is_ok()
    });
    raised.unwrap_or(soft)
}

/// The soft limit of another process, where `/proc` shows it.
pub(crate) fn limit_of(pid: u32) -> Option<u64> {
    let limits = std::fs::read_to_string(format!("/proc/{pid}/limits")).ok()?;
    let (_, values) = limits.split_once("Max open files")?;
    values.split_whitespace().next()?.parse().ok()
}
