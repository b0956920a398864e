//! What the rows of declared channels and hold channels share.

use anyhow::{Context, Result};
use client::http::ChannelEvent;
use client::http::holds::{HoldChannel, HoldEvent, HoldStatus, StreamOptions, StreamState};
use hyper::Request;
use serde_json::Value;

use super::situations::{Source, Trial};

/// An event of one finite stream for each text.
pub(super) const STREAM_EVENTS: Source = Source {
    add: |trial, text| Box::pin(add_stream_event(trial, text)),
    has_schema: false,
};

impl Trial {
    pub(super) fn chat_event(&self) -> ChannelEvent {
        ChannelEvent::new(&format!("chat?topic={}", self.name), "message", &"mine").unwrap()
    }

    pub(super) fn stream(&self) -> HoldChannel {
        self.http.hold(&self.name).producer("worker")
    }

    fn backend_stream(&self) -> HoldChannel {
        self.backend.hold(&self.name)
    }
}

pub(super) async fn count_chat_events(trial: &Trial) -> Result<u64> {
    let path = format!("/v1/channels/chat/history?topic={}", trial.name);
    let response = trial.backend.call(&path, Request::get("/"), "", 1 << 20);
    let history: Value = serde_json::from_slice(&response.await?)?;
    Ok(history["events"].as_array().context("no events")?.len() as u64)
}

pub(super) async fn create_stream(trial: &Trial) -> Result<()> {
    let options = StreamOptions::default();
    trial.backend_stream().create(&options).await?;
    Ok(())
}

pub(super) async fn cancel_stream(trial: &Trial) -> Result<()> {
    trial.backend_stream().close().await?;
    Ok(())
}

async fn add_stream_event(trial: &Trial, text: &str) -> Result<()> {
    create_stream(trial).await?;
    let event = HoldEvent::new(text);
    trial.backend_stream().publish(&event, None).await?;
    Ok(())
}

/// 1 if the trial's stream is in that state.
pub(super) async fn count_streams(trial: &Trial, state: StreamState) -> Result<u64> {
    let status = trial.backend_stream().status().await?;
    Ok(u64::from(status.state == Some(state)))
}

pub(super) async fn count_stream_events(trial: &Trial) -> Result<u64> {
    event_count(&trial.backend_stream().status().await?)
}

/// A finite stream numbers its events from 1.
pub(super) fn event_count(status: &HoldStatus) -> Result<u64> {
    status.state.context("not a finite stream")?;
    let (_, number) = status.id.rsplit_once('-').context("no number")?;
    Ok(number.parse()?)
}
