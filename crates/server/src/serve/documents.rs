//! Chooses and opens the document store.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use auth::Authority;
use bus::Bus;
use documents::{DisabledStore, FileStore, OpenError, Retention, Store, WriteError};
use jiff::Timestamp;
use storage::Lock;
use tokio::task::JoinSet;

use crate::admin::Status;
use crate::config::Settings;
use crate::migrate::marker;
use crate::sources::Documents;

/// Opens the store that the settings select. Cancelling it may leave the opening running.
pub(super) async fn open(
    settings: &Settings,
    bus: Option<&Bus>,
    status: &Arc<Status>,
    authority: &Authority,
) -> anyhow::Result<Documents> {
    let (mut files, mut data_lock, mut tasks) = (None, None, JoinSet::new());
    let mut relay = None;
    let store: Arc<dyn Store> = if let Some(config) = settings.relay_config()? {
        data_lock = Some(lock(settings)?);
        let connected = super::relay::connect(config, authority).await?;
        Arc::new(relay.insert(connected).clone())
    } else if let Some(url) = settings.bucket.url()? {
        data_lock = Some(lock(settings)?);
        if let Some(bus) = bus {
            super::agreement::check(&url, authority, bus, &mut tasks).await?;
        }
        Arc::new(super::bucket::open(&url, settings, bus, &mut tasks).await?)
    } else if bus.is_some() {
        data_lock = Some(lock(settings)?);
        tracing::info!("{}", documents::Unavailable::Disabled);
        Arc::new(DisabledStore::default())
    } else {
        files
            .insert(open_files(settings, status).await?)
            .clone()
            .into()
    };
    if files.is_none() && store.health().documents == 0 && has_documents(&settings.data) {
        tracing::warn!("documents in the data directory are not served; see `tidings migrate`");
    }
    if let Some(interval) = Retention::new(&settings.document_retention).interval() {
        if files.is_some() || store.sequencer().is_some() {
            tasks.spawn(expire(store.clone(), interval));
        } else {
            tracing::warn!("`documents.retention` is ignored: this server stores no documents");
        }
    }
    Ok(Documents {
        store,
        files,
        relay,
        _lock: data_lock,
        _tasks: tasks,
    })
}

/// Applies retention until the store is closed. Cancelling it leaves the current pass running.
async fn expire(store: Arc<dyn Store>, interval: Duration) {
    let mut is_failing = false;
    loop {
        let store = store.clone();
        let pass = tokio::task::spawn_blocking(move || store.expire(Timestamp::now()));
        let Ok(result) = pass.await else { return };
        match &result {
            Ok(0) => {}
            Ok(documents) => tracing::debug!(documents, "applied `documents.retention`"),
            Err(WriteError::Closed) => return,
            // The bucket's outage has been logged.
            Err(WriteError::Unavailable(_) | WriteError::Unconfirmed(_)) => {}
            Err(_) if is_failing => {}
            Err(error) => tracing::warn!(%error, "cannot apply `documents.retention`; retrying"),
        }
        is_failing = result.is_err();
        tokio::time::sleep(interval).await;
    }
}

/// Locks the data directory, as a server must whose store is not in local files.
pub(super) fn lock(settings: &Settings) -> anyhow::Result<Box<dyn Lock>> {
    documents::lock_data_dir(&settings.data).map_err(|error| explain(error, settings))
}

async fn open_files(settings: &Settings, status: &Arc<Status>) -> anyhow::Result<FileStore> {
    let store = open_file_store(settings, status, false).await?;
    if marker::read(settings)? != Some(store.feed().head().epoch) {
        return Ok(store);
    }
    tracing::warn!(
        "these documents were migrated to a bucket, which does not receive this server's writes; \
         starting a new epoch"
    );
    store.close()?;
    drop(store);
    open_file_store(settings, status, true).await
}

async fn open_file_store(
    settings: &Settings,
    status: &Arc<Status>,
    new_epoch: bool,
) -> anyhow::Result<FileStore> {
    let (root, status) = (settings.data.clone(), status.clone());
    let config = documents::Config {
        ring_len: settings.ring_len,
        new_epoch,
        retention: Retention::new(&settings.document_retention),
        ..documents::Config::default()
    };
    let opening = tokio::task::spawn_blocking(move || {
        let mut report = commands::stderr::reporter("Opening documents");
        FileStore::open(&root, config, &mut |progress| {
            status.opening(progress);
            report(progress.done as u64, progress.total as u64);
        })
    });
    let opened = opening.await.context("open the document store")?;
    opened.map_err(|error| explain(error, settings))
}

/// Returns true if `data` contains anything but hidden files, as it does once it has a document.
fn has_documents(data: &std::path::Path) -> bool {
    let entries = std::fs::read_dir(data).into_iter().flatten().flatten();
    let mut names = entries.map(|entry| entry.file_name());
    names.any(|name| !name.as_encoded_bytes().starts_with(b"."))
}

fn explain(error: OpenError, settings: &Settings) -> anyhow::Error {
    let data = settings.data.display();
    let context = match &error {
        OpenError::InUse { .. } => format!(
            "open {data} (replace the running server with `--take-over`, or choose another \
             directory with `--data`)"
        ),
        _ => format!("open {data}"),
    };
    anyhow::Error::new(error).context(context)
}
