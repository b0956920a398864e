//! Lets an import stop at SIGINT or SIGTERM and still print its totals.

use std::io;

use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::failure::Failure;

/// Returns a token that the first signal cancels. A second signal ends the process.
///
/// The signals are received on a separate thread, because an import blocks the command's runtime.
pub(super) fn listen() -> io::Result<CancellationToken> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    let context = runtime.enter();
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    drop(context);
    let token = CancellationToken::new();
    let interrupted = token.clone();
    std::thread::Builder::new().spawn(move || {
        let mut next = async || {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
        };
        runtime.block_on(next());
        interrupted.cancel();
        runtime.block_on(next());
        std::process::exit(1);
    })?;
    Ok(token)
}

/// The result of an import that a signal has stopped.
pub(super) fn failure() -> Failure {
    Failure::no("import interrupted").fix("run the same command again to continue")
}
