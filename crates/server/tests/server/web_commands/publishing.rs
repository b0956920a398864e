//! Finite streams and batches, from the command line and from the Rust client.

use client::http::holds::{HoldEvent, Published, StreamOptions, StreamState};
use client::http::{ApiError, ChannelEvent, HttpClient};
use serde_json::{Value, json};
use testkit::process::wait_for;

use super::{ROOM, World};

impl World {
    fn client(&self) -> HttpClient {
        HttpClient::new(self.server.http_url().parse().unwrap())
    }

    /// The output of `tidings hold ARGUMENTS`, with an event ID reduced to its number.
    fn hold(&self, arguments: &str) -> String {
        let (code, output, errors) = self.try_hold(arguments);
        assert_eq!(code, 0, "{arguments}: {errors}");
        let fields = output.trim_end().rsplit('-').next().unwrap();
        fields.replace('\t', " ")
    }

    fn try_hold(&self, arguments: &str) -> (i32, String, String) {
        self.run(&Vec::from_iter(
            ["hold"].into_iter().chain(arguments.split(' ')),
        ))
    }
}

fn error_code(result: Result<Published, ApiError>) -> String {
    result.unwrap_err().code().unwrap().to_owned()
}

#[test]
fn the_command_line_ends_a_finite_stream_with_or_without_a_last_event() {
    let world = World::start();
    for (name, arguments, status) in [
        ("a", "publish a --close", "1 0 closed"),
        ("b", "publish b last --close", "2 0 closed"),
        ("c", "publish c --close --event done", "2 0 closed"),
        ("d", "publish d --fail", "1 0 failed"),
        ("e", "publish e --fail last", "2 0 failed"),
        ("f", "end f", "1 0 closed"),
    ] {
        assert_eq!(world.hold(&format!("create {name}")), "0 0 open");
        assert_eq!(world.hold(&format!("publish {name}")), "1 0");
        world.hold(&format!("end {name} user=42"));
        assert_eq!(world.hold(&format!("status {name}")), "1 0 open");
        world.hold(arguments);
        assert_eq!(world.hold(&format!("status {name}")), status);
        assert_eq!(world.hold(&format!("create {name}")), status);
        assert_eq!(world.try_hold(&format!("publish {name} late")).0, 1);
    }
    let status: Value = serde_json::from_str(&world.try_hold("status d --json").1).unwrap();
    assert_eq!(status["state"], "failed");
    assert_eq!(world.hold("status ordinary").split(' ').count(), 2);
    assert_eq!(world.try_hold("publish ordinary --close").0, 1);
    assert_eq!(world.try_hold("publish a --close --fail").0, 2);
    assert_eq!(world.try_hold("create g --idle soon").0, 2);
}

#[test]
fn the_command_line_sets_both_timeouts_of_a_finite_stream() {
    let world = World::start();
    world.hold("create kept --idle 1s");
    world.hold("create removed --idle 1h --keep 1s");
    world.hold("publish removed --close");
    wait_for("the idle stream fails", || {
        world.hold("status kept") == "0 0 failed"
    });
    wait_for("the closed stream expires", || {
        !world.hold("status removed").ends_with("closed")
    });
}

#[tokio::test]
async fn a_producer_can_distinguish_a_rival_a_cancellation_and_a_missing_stream() {
    let world = World::start();
    let stream = world.client().hold("answers/7?");
    let producer = stream.clone().producer("first & only");
    let rival = stream.clone().producer("first & second");
    let event = HoldEvent::new("tea");
    assert_eq!(
        error_code(producer.publish(&event, None).await),
        "not-finite"
    );

    stream.create(&StreamOptions::default()).await.unwrap();
    let batch = [event.clone().id("1"), event.clone().id("2")];
    producer.publish(&batch[0], None).await.unwrap();
    let results = producer.publish_batch(&batch, None).await.unwrap();
    let repeats = Vec::from_iter(results.iter().map(|result| result.is_repeated));
    assert_eq!(repeats, [true, false]);
    assert!(producer.publish_batch(&[], None).await.unwrap().is_empty());
    assert_eq!(
        error_code(rival.publish(&event, None).await),
        "stream-taken"
    );

    stream.close().await.unwrap();
    assert_eq!(
        error_code(producer.publish(&event, None).await),
        "stream-closed"
    );
    let status = stream.status().await.unwrap();
    assert_eq!(status.state, Some(StreamState::Closed));
    assert_eq!(Some(status.id), results[1].id);
}

#[tokio::test]
async fn a_batch_of_channel_events_reaches_each_topic_in_order() {
    let world = World::start();
    let mut watch = world.watch(&[ROOM]);
    let events = [
        ChannelEvent::new("room?id=42", "message", &json!({ "a": 1 })).unwrap(),
        ChannelEvent::new("loose", "ping", &())
            .unwrap()
            .exclude("tab-1"),
        ChannelEvent::new(ROOM, "message", &2).unwrap(),
    ];
    let cursors = world.client().publish_events(&events, None).await.unwrap();
    assert_eq!(cursors[1], None);
    for (cursor, data) in [(&cursors[0], r#"{"a":1}"#), (&cursors[2], "2")] {
        let fields = watch.next();
        assert_eq!(fields[0], cursor.as_ref().unwrap().to_string());
        assert_eq!(fields[5], data);
    }
    let malformed = ChannelEvent::new("room/history", "message", &1);
    assert!(matches!(malformed, Err(ApiError::Request(_))));
}
