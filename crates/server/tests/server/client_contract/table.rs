//! A row for each public method. Methods share a row if they are forms of one call.

use std::num::NonZeroU32;
use std::time::Duration;

use client::http::events::{self, ListOptions, ReadOptions, Recreate};
use client::http::holds::{HoldEvent, StreamOptions, StreamState};
use client::mailbox::DEFAULT_LEASE;
use client::{ListQuery, Which};
use wire::Metadata;

use super::calls::*;
use super::mailboxes::*;
use super::publishing::*;
use super::situations::{Row, Write};

const LOCAL: &str = "It only reads or changes the client's own state.";
const ONE_STREAM: &str = "It keeps no position and never reconnects: its end is its only report.";

/// Makes a [`Row`] whose expressions can use `$trial`.
macro_rules! row {
    ($trial:ident, write {
        send: $send:expr,
        effects: $effects:expr,
        $(prepare: $prepare:expr,)?
        $(recreate: $recreate:expr,)?
        $(effects_of_two_workers: $count:literal,)?
        $(has_schema: $has_schema:literal,)?
    }) => {
        Row::Write(Write {
            send: |$trial| Box::pin(async { $send.await.map(drop).map_err(anyhow::Error::from) }),
            effects: |$trial| Box::pin(async { $effects.await }),
            $(prepare: Some(|$trial| Box::pin($prepare)),)?
            $(recreate: Some(|$trial| Box::pin($recreate)),)?
            $(effects_of_two_workers: $count,)?
            $(has_schema: $has_schema,)?
            ..Write::DEFAULT
        })
    };
    ($trial:ident, read($source:ident, $texts:expr)) => {
        Row::Read($source, |$trial| Box::pin(async { Ok($texts) }))
    };
    ($trial:ident, subscription($source:ident, $follow:expr)) => {
        Row::Subscription($source, |$trial| Box::pin($follow))
    };
    ($trial:ident, custom($test:ident)) => {
        Row::Custom(|$trial, column| Box::pin($test($trial, column)))
    };
    ($trial:ident, unaffected($reason:expr)) => {
        Row::Unaffected($reason)
    };
}

macro_rules! rows {
    (|$trial:ident| $($methods:literal => $kind:ident $arguments:tt,)*) => {
        &[$(($methods, row!($trial, $kind $arguments)),)*]
    };
}

pub(super) static TABLE: &[(&str, Row)] = rows! { |trial|
    // Documents
    "Client::publish" => write {
        send: trial.documents().publish(&trial.document(), &draft("mine", Some(0))),
        effects: versions_after(trial, &trial.document(), 0),
    },
    "Client::append" => write {
        send: trial.documents().append(&trial.document(), &draft("mine", None)),
        effects: versions_after(trial, &trial.document(), 1),
        prepare: add_line(trial, "first"),
        effects_of_two_workers: 2,
    },
    "Client::archive" => write {
        send: trial.documents().archive(&trial.document()),
        effects: count_in_state(trial, State::Archived),
        prepare: add_line(trial, "first"),
        recreate: restore_with_new_version(trial),
    },
    "Client::unarchive" => write {
        send: trial.documents().unarchive(&trial.document()),
        effects: count_in_state(trial, State::Listed),
        prepare: archive_new_version(trial),
        recreate: archive_new_version(trial),
    },
    "Client::archive_at" => write {
        send: trial.documents().archive_at(&trial.document(), 1),
        effects: count_in_state(trial, State::Archived),
        prepare: add_line(trial, "first"),
        recreate: restore_with_new_version(trial),
    },
    "Client::unarchive_at" => write {
        send: trial.documents().unarchive_at(&trial.document(), 1),
        effects: count_in_state(trial, State::Listed),
        prepare: archive_new_version(trial),
        recreate: archive_new_version(trial),
    },
    "Client::create_batch" => custom(batch_is_safe_to_repeat),
    "Client::fetch" => read(LINES, {
        let document = trial.documents().fetch(&trial.document(), Which::Current).await?;
        lines_of(&document.body)
    }),
    "Client::versions" => read(LINES, {
        let history = trial.documents().versions(&trial.document(), None).await?;
        (1..=history.current).map(|version| format!("t{version}")).collect()
    }),
    "Client::list Client::list_all Client::list_with_attachments" => read(DOCUMENTS, {
        let entries = trial.documents().list_all(&trial.directory(), &ListQuery::default()).await?;
        texts_in(entries.iter().map(|entry| &entry.name))
    }),
    "Client::lookup Client::lookup_page" => read(DOCUMENTS, {
        let matches = trial.documents().lookup(&trial.directory(), &everything()).await?;
        texts_in(matches.iter().map(|found| &found.path))
    }),
    "Client::fetch_if Client::fetch_content Client::http_listener Client::send_read" =>
        unaffected("It keeps nothing, and its one read is sent by the same code as `fetch`."),
    "Client::watch Client::watch_inline Watch::next" =>
        subscription(DOCUMENTS, follow_documents(trial)),
    "Client::live_lookup LiveLookup::next" => subscription(DOCUMENTS, follow_lookup(trial)),
    "Client::live_graph LiveGraph::next" => subscription(DOCUMENTS, follow_graph(trial)),
    "Client::live_cache LiveCache::fetch LiveCache::fetch_body" =>
        subscription(LINES, follow_cache(trial)),
    "Client::builder Client::server Client::pool Client::close" => unaffected(LOCAL),
    "Pool::check Pool::close" => unaffected(LOCAL),

    // Mailboxes
    "Mailbox::send" => write {
        send: trial.mailbox().send("task".into(), Metadata::new()),
        effects: count_messages(trial),
        effects_of_two_workers: 2,
    },
    "Mailbox::send_with" => write {
        send: send_task(trial.mailbox(), "task"),
        effects: count_messages(trial),
    },
    "Mailbox::list" => read(TASKS, {
        let page = trial.mailbox().list(&[], None).await?;
        page.messages.into_iter().map(|summary| summary.title).collect()
    }),
    "Mailbox::claim" => write {
        send: claimed(trial.mailbox().claim("worker", DEFAULT_LEASE)),
        effects: versions_after(trial, trial.message_path(), 1),
        prepare: open_message(trial),
    },
    "Mailbox::wait" => write {
        send: claimed(trial.mailbox().wait("worker", DEFAULT_LEASE, Some(Duration::ZERO))),
        effects: versions_after(trial, trial.message_path(), 1),
        prepare: open_message(trial),
    },
    "Message::reply" => write {
        send: trial.claim(&trial.documents()).reply(b"done"),
        effects: versions_after(trial, trial.message_path(), 2),
        prepare: claimed_message(trial),
        effects_of_two_workers: 2,
    },
    "Message::renew" => write {
        send: trial.claim(&trial.documents()).renew(None),
        effects: versions_after(trial, trial.message_path(), 2),
        prepare: claimed_message(trial),
        effects_of_two_workers: 2,
    },
    "Message::close" => write {
        send: trial.claim(&trial.documents()).close(),
        effects: versions_after(trial, trial.message_path(), 2),
        prepare: claimed_message(trial),
    },
    "Message::retry" => write {
        send: trial.claim(&trial.documents()).retry(NonZeroU32::MIN),
        effects: versions_after(trial, trial.message_path(), 1),
        prepare: failed_message(trial),
    },
    "Message::wait" => read(TASKS, check_each_task(trial).await?),
    "Mailbox::new Message::new" => unaffected(LOCAL),
    "Mailbox::idempotency_key Message::idempotency_key" => unaffected(LOCAL),

    // The HTTP API
    "HttpClient::call" => write {
        send: add_note(&trial.http, trial, "mine"),
        effects: count_notes(trial),
        has_schema: true,
    },
    "HttpClient::query" =>
        read(NOTES, row_texts(&trial.http.query("notes", trial.topic()).await?.rows)),
    "HttpClient::watch_query QueryWatch::next" =>
        subscription(NOTES, follow_rows(trial, trial.http.watch_query("notes", trial.topic()))),
    "HttpClient::watch_handle" => subscription(NOTES, follow_handle(trial)),
    "HttpClient::subscribe Subscription::next" => subscription(MESSAGES, follow_channel(trial)),
    "HttpClient::lines HttpClient::lines_with Lines::next" => unaffected(ONE_STREAM),
    "HttpClient::mcp_listen Notifications::next" => unaffected(ONE_STREAM),
    "HttpClient::mcp_call HttpUrl::send HttpUrl::body" =>
        unaffected("It passes its caller's request on once, and returns the response or failure."),
    "HttpClient::new HttpClient::fallback HttpClient::token HttpClient::trust" => unaffected(LOCAL),
    "HttpClient::documents HttpClient::events" => unaffected(LOCAL),

    // Channels
    "HttpClient::publish_event" => write {
        send: trial.http.publish_event(&trial.chat_event(), Some(&trial.name)),
        effects: count_chat_events(trial),
    },
    "HttpClient::publish_events" => write {
        send: trial.http.publish_events(&[trial.chat_event()], Some(&trial.name)),
        effects: count_chat_events(trial),
    },

    // Hold channels
    "HoldChannel::create" => write {
        send: trial.stream().create(&StreamOptions::default()),
        effects: count_streams(trial, StreamState::Open),
        recreate: cancel_stream(trial),
    },
    "HoldChannel::publish" => write {
        send: trial.stream().publish(&HoldEvent::new("mine"), Some(&trial.name)),
        effects: count_stream_events(trial),
        prepare: create_stream(trial),
    },
    "HoldChannel::publish_batch" => write {
        send: trial.stream().publish_batch(&[HoldEvent::new("mine")], Some(&trial.name)),
        effects: count_stream_events(trial),
        prepare: create_stream(trial),
    },
    "HoldChannel::close" => write {
        send: trial.stream().close(),
        effects: count_streams(trial, StreamState::Closed),
        prepare: create_stream(trial),
    },
    "HoldChannel::fail" => write {
        send: trial.stream().fail(),
        effects: count_streams(trial, StreamState::Failed),
        prepare: create_stream(trial),
    },
    "HoldChannel::end" => write {
        send: trial.stream().end(&[], Some(&trial.name)),
        effects: count_streams(trial, StreamState::Closed),
        prepare: create_stream(trial),
    },
    "HoldChannel::status" => read(STREAM_EVENTS, {
        let count = event_count(&trial.stream().status().await?)?;
        (1..=count).map(|number| format!("t{number}")).collect()
    }),
    "HttpClient::hold HoldChannel::producer HoldChannel::only" => unaffected(LOCAL),

    // The event log. A write without a key is sent once.
    "EventLog::append EventLog::append_with EventLog::append_json EventLog::append_json_with" =>
    write {
        send: trial.log().append_with(&trial.cart(), &added(), &trial.keyed()),
        effects: count_batches(trial),
    },
    "EventLog::append_atomically EventLog::write_atomically" => write {
        send: trial
            .log()
            .write_atomically(&[events::Write::append(trial.cart(), added())], Some(&trial.name)),
        effects: count_batches(trial),
    },
    "EventLog::trim EventLog::trim_with" => write {
        send: trial.log().trim_with(&trial.cart(), 2, &trial.keyed()),
        effects: count_removals(trial),
        prepare: fill_cart(trial),
        recreate: replace_cart(trial),
    },
    "EventLog::delete EventLog::delete_with" => write {
        send: trial.log().delete_with(&trial.cart(), Recreate::RestartVersions, &trial.keyed()),
        effects: count_removals(trial),
        prepare: fill_cart(trial),
        recreate: fill_cart(trial),
    },
    "EventLog::read" => read(VERSIONS, {
        let page = trial.log().read(&trial.cart(), &ReadOptions::default()).await?;
        texts_in(page.batches.iter().map(|batch| &batch.events[0].kind))
    }),
    "EventLog::read_log EventLog::read_log_with" => read(AGGREGATES, {
        let page = trial.log().read_log(&trial.name, None).await?;
        texts_in(page.batches.iter().map(|entry| &entry.name))
    }),
    "EventLog::list" => read(AGGREGATES, {
        let parent = format!("{}/notes", trial.name);
        let page = trial.log().list(&parent, &ListOptions::default()).await?;
        texts_in(page.items.iter().map(|item| &item.name))
    }),
    "EventLog::watch EventWatch::next" => subscription(AGGREGATES, follow_log(trial)),
    "EventLog::project Projection::next" => subscription(AGGREGATES, follow_projection(trial)),
    "EventLog::stats EventLog::compact" =>
        unaffected("It is sent once, and neither returns nor changes an event that can be read."),
};
