//! Compares the rules of retention with the stored data, which it never changes.
//!
//! The stores never apply a wider rule to data that a narrower one [almost
//! matches](source::retention). A check refuses a rule that matches nothing else, so that its owner
//! learns of the mistake. A start does not, or any writer could prevent it by choosing a name.

use std::path::{Path, PathBuf};

use bucket::BucketStore;
use commands::stderr::say;
use documents::{Backup, Retention};
use events::EventLog;
use jiff::Timestamp;
use source::retention::Survey;

use crate::config::{DescribedRule, Refusals, Settings};
use crate::outcome::told;

/// The rules of one list, and what they do to the data.
type Surveyed = (Vec<DescribedRule>, anyhow::Result<Survey>);

/// Prints each rule with its effect. Returns the refusals of `settings` and the misspelled rules.
/// A server can be running. Blocks on the disk.
pub(crate) async fn review(settings: &Settings) -> Refusals {
    let mut refusals = settings.refusals();
    for (rules, survey) in survey_stored(settings).await {
        for rule in &rules {
            say!("{}", settings.describe_rule(rule, survey.as_ref().ok()));
        }
        match survey {
            Ok(survey) => settings.refuse_misspelled(&rules, &survey, &mut refusals),
            Err(error) => say!("What these rules match is unknown: {}", told(&error)),
        }
    }
    refusals
}

async fn survey_stored(settings: &Settings) -> Vec<Surveyed> {
    let (documents, events) = (settings.document_rules(), settings.event_rules());
    let mut lists = Vec::new();
    if !documents.is_empty() {
        lists.push((documents, Box::pin(survey_documents(settings)).await));
    }
    if !events.is_empty() {
        lists.push((events, survey_events(settings)));
    }
    lists
}

async fn survey_documents(settings: &Settings) -> anyhow::Result<Survey> {
    let (retention, now) = (
        Retention::new(&settings.document_retention),
        Timestamp::now(),
    );
    if let Some(url) = settings.bucket.url()? {
        let catalog = BucketStore::inspect(&url.connect()?).await?;
        let survey = catalog.map(|catalog| catalog.survey(&retention, now));
        return Ok(survey.unwrap_or_default());
    }
    let has_files = !settings.bus.is_enabled() && settings.upstream().is_none();
    anyhow::ensure!(has_files, "this server stores no documents");
    require_data_dir(settings)?;
    Ok(Backup::take(&settings.data)?.survey(&retention, now)?)
}

fn survey_events(settings: &Settings) -> anyhow::Result<Survey> {
    require_data_dir(settings)?;
    let dir = match settings.bus.is_enabled() {
        true => cache_dir(&settings.data)?,
        false => EventLog::DIR.into(),
    };
    let rules = settings.events.config()?.retention;
    let survey = EventLog::inspect_retention(&settings.data, &dir, &rules, Timestamp::now());
    Ok(survey?)
}

/// A check that runs in another directory than the server must not report that nothing is removed.
fn require_data_dir(settings: &Settings) -> anyhow::Result<()> {
    let data = settings.data.display();
    anyhow::ensure!(
        settings.data.is_dir(),
        "{data} (`serve.data`) does not exist"
    );
    Ok(())
}

/// This node's copy of the cluster's log, relative to `data`.
fn cache_dir(data: &Path) -> anyhow::Result<PathBuf> {
    let entries = std::fs::read_dir(data.join(EventLog::CACHE_DIR));
    let mut entries = entries.into_iter().flatten().flatten();
    match entries.find(|entry| entry.path().is_dir()) {
        Some(entry) => Ok(Path::new(EventLog::CACHE_DIR).join(entry.file_name())),
        None => anyhow::bail!("the events are in NATS; run this on a node that has read them"),
    }
}
