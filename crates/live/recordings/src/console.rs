//! What the console shows of recordings. It is for operators only.

use serde::Serialize;
use serde_json::{Value as Json, json};
use source::Fault;

use crate::service::Recordings;

impl Recordings {
    /// Counts a call whose token cannot record.
    pub fn count_refused_recorder(&self) {
        self.shared.pages.stats.count_refused_recorder();
    }

    /// The named parts of the overview. Those about routes are null if recordings are off.
    pub fn activity(&self) -> [(&'static str, Json); 5] {
        let stats = &self.shared.pages.stats;
        let config = self.shared.pages.config().ok();
        let config = config.as_deref();
        [
            (
                "ignore_advice",
                json!(config.and_then(|config| stats.ignore_advice(config))),
            ),
            ("lagging_statements", json!(stats.lagging_statements())),
            ("refused_recorders", json!(stats.refused_recorders())),
            (
                "routes",
                json!(config.map(|config| stats.route_activity(config))),
            ),
            (
                "unmatched_routes",
                json!(config.map(|config| stats.unmatched_routes(config))),
            ),
        ]
    }

    /// Why the pages of the route `name` refetch, and what would make that rarer.
    pub fn route_report(&self, name: &str) -> Result<impl Serialize + use<>, Fault> {
        let pages = &self.shared.pages;
        pages.stats.route_report(name, &*pages.config()?)
    }
}
