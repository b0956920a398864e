//! Checks that the database is reachable, matches the declarations and allows change capture.

use super::finding::Finding;
use crate::config::Settings;
use crate::engine::{self, Checked};

const SUBJECT: &str = "database";

pub(super) fn examine(settings: &Settings, found: &mut Vec<Finding>) {
    let outcome = engine::block_on(async {
        if let Some(checked) = Checked::open(settings).await? {
            checked.diagnose().await?;
            let text = format!("{} is ready for live queries", settings.database()?);
            found.push(Finding::ok(SUBJECT, text));
        }
        Ok(())
    });
    if let Err(error) = outcome {
        let problems = engine::problems(&error);
        let fix = "tidings check   # after correcting this";
        found.extend(problems.iter().map(|text| Finding::bad(SUBJECT, text, fix)));
    }
}
