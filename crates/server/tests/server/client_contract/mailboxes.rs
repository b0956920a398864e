//! The calls of the rows that list, await and retry messages.

use std::time::Duration;

use anyhow::Result;
use client::Draft;
use client::mailbox::{Holder, Mailbox, Message, SendOptions};
use wire::{DocPath, Metadata};

use super::situations::{Source, Trial};

/// A message for each text.
pub(super) const TASKS: Source = Source {
    add: |trial, text| Box::pin(async move { send_task(backend_mailbox(trial)?, text).await }),
    has_schema: false,
};

fn backend_mailbox(trial: &Trial) -> Result<Mailbox> {
    Ok(Mailbox::new(&trial.backend.documents(), &trial.name)?)
}

/// Sends `text`, which is also the message's ID.
pub(super) async fn send_task(mailbox: Mailbox, text: &'static str) -> Result<()> {
    let mut options = SendOptions::default();
    options.id = Some(text.to_owned());
    mailbox
        .send_with(text.into(), Metadata::new(), &options)
        .await?;
    Ok(())
}

/// Returns the text of each message, from a wait that times out at once.
pub(super) async fn check_each_task(trial: &Trial) -> Result<Vec<String>> {
    let client = trial.documents();
    let mut texts = Vec::new();
    for summary in backend_mailbox(trial)?.list(&[], None).await?.messages {
        let message = Message::new(&client, &summary.path, Holder::Unspecified);
        let (_, body) = message.wait(Some(Duration::ZERO)).await?;
        texts.push(String::from_utf8(body.to_vec())?);
    }
    Ok(texts)
}

/// Stores a message that has failed, as version 1.
pub(super) async fn failed_message(trial: &Trial) -> Result<()> {
    let mut metadata = Metadata::new();
    metadata.set("mailbox", "1").set("mailbox-state", "failed");
    metadata
        .set("mailbox-worker", "worker")
        .set("mailbox-lease-ms", "0");
    metadata
        .set("mailbox-attempt", "1")
        .set("mailbox-max-attempts", "1");
    let draft = Draft {
        body: "task".into(),
        expected: None,
        metadata,
    };
    let path = DocPath::parse(&format!("/agents/{}/inbox/a.md", trial.name))?;
    trial.backend.documents().publish(&path, &draft).await?;
    trial.message.get_or_init(|| path);
    Ok(())
}
