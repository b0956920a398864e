//! `tidings events stats` and `compact`.

use serde_json::json;

use super::super::connect::Connection;
use super::super::failure::Failure;
use super::connect;

pub(super) async fn stats(connection: &Connection) -> Result<(), Failure> {
    const COLUMNS: [&str; 7] = [
        "cursor",
        "aggregates",
        "journal_bytes",
        "index_bytes",
        "reclaimable_bytes",
        "subscribers",
        "problem",
    ];
    let (log, mut output) = connect(connection).await?;
    let stats = log.stats().await?;
    if output.is_json() {
        return output.line(&stats, &[]);
    }
    output.line(
        &(),
        &["routing", stats["routing"].as_str().unwrap_or_default()],
    )?;
    for (number, shard) in stats["shards"].as_array().into_iter().flatten().enumerate() {
        for (name, value) in COLUMNS
            .iter()
            .filter_map(|name| Some((name, shard.get(name)?)))
        {
            let value = value.as_str().map_or_else(|| value.to_string(), Into::into);
            output.line(&(), &[&format!("shard {number}"), name, &value])?;
        }
    }
    Ok(())
}

pub(super) async fn compact(connection: &Connection) -> Result<(), Failure> {
    let (log, mut output) = connect(connection).await?;
    let bytes = log.compact().await?;
    output.line(
        &json!({ "freed_bytes": bytes }),
        &[&format!("freed {bytes} bytes")],
    )
}
