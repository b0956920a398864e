//! Work that waits for the disk, beside the runtime.

use source::{Code, Fault};
use tracing::error;

/// Does `work`, which is called `what` in the log if it panics. It runs to its end even if nobody
/// waits for it any more.
pub async fn run<T: Send + 'static>(
    what: &'static str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Fault> {
    tokio::task::spawn_blocking(work).await.map_err(|failure| {
        error!(%failure, task = what, "blocking task failed");
        Fault::new(Code::Internal)
    })
}
