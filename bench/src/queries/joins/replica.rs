//! A client's copy of one result.

use serde_json::Value;

/// Entries with a `key` and a `row`, or `None` before the first snapshot.
#[derive(Default)]
pub(super) struct Replica(pub(super) Option<Vec<Value>>);

impl Replica {
    /// Returns `None` if the frame is malformed, or does not fit the rows.
    pub(super) fn apply(&mut self, frame: &Value) -> Option<()> {
        if frame["t"] == "snapshot" {
            self.0 = Some(frame["rows"].as_array()?.clone());
        } else if frame["t"] == "patch" {
            let entries = self.0.as_mut()?;
            let dropped = frame["drop"].as_array()?;
            entries.retain(|entry| !dropped.contains(&entry["key"]));
            for change in frame["set"].as_array()? {
                let found = entries.iter().position(|old| old["key"] == change["key"]);
                let mut entry = found.map_or_else(|| change.clone(), |at| entries.remove(at));
                let columns = change["row"].as_object()?.clone();
                entry["row"].as_object_mut()?.extend(columns);
                let at = change["at"].as_u64().map(|at| at as usize).or(found);
                entries.insert(at.filter(|at| *at <= entries.len())?, entry);
            }
        }
        Some(())
    }

    pub(super) fn rows(&self) -> Option<Vec<Value>> {
        let rows = self.0.as_ref()?.iter().map(|entry| entry["row"].clone());
        Some(rows.collect())
    }
}
