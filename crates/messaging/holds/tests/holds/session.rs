//! Streams with ids, filters and links of their back end, on a clock that the tests turn.

use std::time::Duration;

use bytes::Bytes;
use feed::Outlet;
use holds::{
    Beginning, Ending, Hold, Hub, Instruction, Limits, Question, Session, Step, parse_items,
};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use wire::Epoch;

const SECOND: Duration = Duration::from_secs(1);

fn hub() -> Hub {
    Hub::new(Epoch::from_random([1; 6]), Limits::default())
}

/// Publishes one text to `c` under these ids.
fn publish(hub: &Hub, id: u32, meta: &str) {
    let json = format!(
        r#"{{"items":[{{"channel":"c","id":"{id}","prev-id":"{}","meta":{{{meta}}},
            "http-stream":{{"content":"{id} "}}}}]}}"#,
        id - 1
    );
    let items = parse_items(json.as_bytes()).expect("legal items");
    hub.publish(items, Duration::ZERO).expect("publishes");
}

fn hold(fields: &[(&str, &str)]) -> Hold {
    let fields = fields.iter().map(|(name, value)| {
        let name: HeaderName = name.parse().expect("a name");
        (name, HeaderValue::from_str(value).expect("a value"))
    });
    let mut headers: HeaderMap = fields.collect();
    match Instruction::take(StatusCode::OK, &mut headers) {
        Ok(Instruction::Hold(hold)) => *hold,
        other => panic!("{other:?}"),
    }
}

/// Holds a stream; `is_sse` says of which kind.
fn begin(hub: &Hub, fields: &[(&str, &str)], is_sse: bool) -> Session {
    let beginning = Beginning {
        words: Bytes::new(),
        is_sse,
        heartbeat: 15 * SECOND,
        since: None,
    };
    let outlet = Outlet::new();
    Session::begin(hub, hold(fields), beginning, &outlet, Duration::ZERO)
}

/// What is said until something else is to be done, and that.
fn say(session: &mut Session, now: Duration) -> (String, Step) {
    let mut said = Vec::new();
    loop {
        match session.step(now) {
            Step::Say(words) => said.extend_from_slice(&words),
            step => return (String::from_utf8(said).expect("text"), step),
        }
    }
}

fn asks(session: &mut Session, now: Duration) -> Question {
    match say(session, now) {
        (_, Step::Ask(question)) => question,
        (said, other) => panic!("{said:?} {other:?}"),
    }
}

const STREAM: (&str, &str) = ("Grip-Hold", "stream");
const NEXT: (&str, &str) = ("Grip-Link", "</next>; rel=next; timeout=60");

#[test]
fn what_came_after_a_known_prev_id_is_told_without_asking() {
    let hub = hub();
    (5..=9).for_each(|id| publish(&hub, id, ""));
    for (prev_id, told) in [("5", "6 7 8 9 "), ("4", "5 6 7 8 9 "), ("9", "")] {
        let channel = format!("c; prev-id={prev_id}, other");
        let mut session = begin(&hub, &[STREAM, ("Grip-Channel", &channel), NEXT], true);
        let (said, step) = say(&mut session, Duration::ZERO);
        assert_eq!(said, told, "after {prev_id}");
        assert!(
            matches!(
                step,
                Step::Wait {
                    is_reading: true,
                    ..
                }
            ),
            "{step:?}"
        );
    }
    let mut session = begin(&hub, &[STREAM, ("Grip-Channel", "c; prev-id=9")], true);
    publish(&hub, 10, "");
    assert_eq!(say(&mut session, Duration::ZERO).0, "10 ");
}

#[test]
fn after_an_unknown_prev_id_the_link_is_asked_once_and_its_instruction_replaces_the_old() {
    let hub = hub();
    (8..=9).for_each(|id| publish(&hub, id, ""));
    let first = [STREAM, ("Grip-Channel", "c; prev-id=5"), NEXT];
    let mut session = begin(&hub, &first, true);
    let question = asks(&mut session, Duration::ZERO);
    assert_eq!(&*question.uri, "/next");
    assert_eq!(question.last_ids.len(), 1);
    assert_eq!(&*question.last_ids[0].1, "5");
    // What is published meanwhile waits, and comes once.
    publish(&hub, 10, "");
    let (said, step) = say(&mut session, Duration::ZERO);
    assert!(
        said.is_empty()
            && matches!(
                step,
                Step::Wait {
                    is_reading: false,
                    ..
                }
            )
    );
    let replaced = hold(&[
        STREAM,
        ("Grip-Channel", "c; prev-id=10"),
        ("Grip-Keep-Alive", "beat; timeout=20"),
    ]);
    session.answered(Some(replaced), &"6 7 8 9 10 ".into(), SECOND);
    assert_eq!(say(&mut session, SECOND).0, "6 7 8 9 10 ");
    publish(&hub, 11, "");
    assert_eq!(say(&mut session, SECOND).0, "11 ");
    assert_eq!(say(&mut session, 21 * SECOND).0, "beat");
}

#[test]
fn a_back_end_whose_last_item_is_not_known_here_is_believed_once_it_was_asked() {
    let hub = hub();
    let first = [STREAM, ("Grip-Channel", "c; prev-id=5"), NEXT];
    let mut session = begin(&hub, &first, true);
    asks(&mut session, Duration::ZERO);
    session.answered(Some(hold(&first)), &Bytes::new(), SECOND);
    let (said, step) = say(&mut session, SECOND);
    assert!(
        said.is_empty()
            && matches!(
                step,
                Step::Wait {
                    is_reading: true,
                    ..
                }
            )
    );
    publish(&hub, 6, "");
    assert_eq!(say(&mut session, SECOND).0, "6 ");
    // The next stream need not ask.
    let mut second = begin(&hub, &first, true);
    let (said, step) = say(&mut second, SECOND);
    assert!(
        said == "6 " && matches!(step, Step::Wait { .. }),
        "{said:?} {step:?}"
    );
}

#[test]
fn without_a_link_a_miss_is_a_gap_or_the_end() {
    let hub = hub();
    publish(&hub, 8, "");
    let fields = [STREAM, ("Grip-Channel", "c; prev-id=5")];
    let mut events = begin(&hub, &fields, true);
    let (said, step) = say(&mut events, Duration::ZERO);
    assert!(said.starts_with("event: gap\n"), "{said:?}");
    assert!(matches!(step, Step::Wait { .. }));
    publish(&hub, 9, "");
    assert_eq!(say(&mut events, Duration::ZERO).0, "9 ");
    let mut plain = begin(&hub, &[STREAM, ("Grip-Channel", "c; prev-id=5")], false);
    let end = (String::new(), Step::End(Ending::Lost));
    assert_eq!(say(&mut plain, Duration::ZERO), end);
}

#[test]
fn a_prev_id_on_a_channel_without_ids_is_checked_against_the_next_item() {
    for (next, expected) in [(6, "6 "), (7, "")] {
        let hub = hub();
        let mut session = begin(&hub, &[STREAM, ("Grip-Channel", "c; prev-id=5")], false);
        let (_, step) = say(&mut session, Duration::ZERO);
        assert!(matches!(step, Step::Wait { .. }), "{step:?}");
        publish(&hub, next, "");
        let (text, step) = say(&mut session, Duration::ZERO);
        assert_eq!(text, expected);
        assert_eq!(step == Step::End(Ending::Lost), expected.is_empty());
    }
}

#[test]
fn an_item_that_follows_another_one_than_the_last_makes_the_link_be_asked() {
    let hub = hub();
    publish(&hub, 5, "");
    let first = [STREAM, ("Grip-Channel", "c; prev-id=5"), NEXT];
    let mut session = begin(&hub, &first, true);
    publish(&hub, 6, "");
    assert_eq!(say(&mut session, Duration::ZERO).0, "6 ");
    // The item before it comes too late: it goes out behind a hole.
    publish(&hub, 8, "");
    hub.sweep(6 * SECOND).expect("publishes");
    let question = asks(&mut session, 6 * SECOND);
    assert_eq!(&*question.last_ids[0].1, "6");
    let replaced = hold(&[STREAM, ("Grip-Channel", "c; prev-id=8"), NEXT]);
    session.answered(Some(replaced), &"7 8 ".into(), 6 * SECOND);
    assert_eq!(say(&mut session, 6 * SECOND).0, "7 8 ");
}

#[test]
fn a_link_without_an_answer_is_asked_five_times_with_growing_pauses() {
    let hub = hub();
    let first = [STREAM, ("Grip-Channel", "c; prev-id=5"), NEXT];
    let mut session = begin(&hub, &first, true);
    let mut now = Duration::ZERO;
    for pause in [1, 2, 4, 8] {
        asks(&mut session, now);
        session.failed(SECOND / 2, now);
        let due = now + pause * SECOND + SECOND / 2;
        let (_, step) = say(&mut session, due - SECOND / 10);
        assert!(
            matches!(step, Step::Wait { until: Some(at), .. } if at == due),
            "{step:?}"
        );
        now = due;
    }
    asks(&mut session, now);
    session.failed(SECOND, now);
    assert_eq!(say(&mut session, now).1, Step::End(Ending::Lost));
    // One that is only quiet goes on, and asks again after the same silence.
    let mut quiet = begin(&hub, &[STREAM, ("Grip-Channel", "c"), NEXT], true);
    let mut now = 60 * SECOND;
    for _ in 0..5 {
        asks(&mut quiet, now);
        quiet.failed(Duration::ZERO, now);
        now += 16 * SECOND;
    }
    assert!(matches!(
        say(&mut quiet, now).1,
        Step::Wait {
            is_reading: true,
            ..
        }
    ));
}

#[test]
fn without_a_hold_the_link_is_asked_at_once_and_the_last_answer_ends_the_stream() {
    let hub = hub();
    let more = [("Grip-Channel", "c; prev-id=5"), NEXT];
    let mut session = begin(&hub, &more, true);
    asks(&mut session, SECOND);
    session.answered(Some(hold(&more)), &"6 ".into(), SECOND);
    let (said, step) = say(&mut session, SECOND);
    assert!(said == "6 " && matches!(step, Step::Ask(_)), "{step:?}");
    session.answered(None, &"forbidden".into(), SECOND);
    let end = ("forbidden".to_owned(), Step::End(Ending::Closed));
    assert_eq!(say(&mut session, SECOND), end);
}

#[test]
fn an_item_that_a_filter_keeps_back_is_still_the_last() {
    let hub = hub();
    let fields = [
        STREAM,
        ("Grip-Channel", "c; filter=skip-self"),
        ("Grip-Set-Meta", "user=\"42\""),
    ];
    let mut session = begin(&hub, &fields, true);
    publish(&hub, 1, "");
    publish(&hub, 2, r#""sender":"42""#);
    publish(&hub, 3, r#""sender":"7""#);
    assert_eq!(say(&mut session, Duration::ZERO).0, "1 3 ");
}

#[test]
fn an_interval_keep_alive_comes_whatever_else_does_and_an_idle_one_in_silence() {
    let hub = hub();
    for (mode, at_25) in [("idle", "1 "), ("interval", "1 beat")] {
        let keep_alive = format!("beat; timeout=20; mode={mode}");
        let fields = [
            STREAM,
            ("Grip-Channel", "c; filter=skip-self"),
            ("Grip-Keep-Alive", &keep_alive),
        ];
        let hub = if mode == "idle" {
            hub.clone()
        } else {
            self::hub()
        };
        let mut session = begin(&hub, &fields, true);
        publish(&hub, 1, "");
        let mut said = say(&mut session, 10 * SECOND).0;
        said += &say(&mut session, 25 * SECOND).0;
        assert_eq!(said, at_25, "{mode}");
        assert_eq!(say(&mut session, 45 * SECOND).0, "beat", "{mode}");
    }
}

#[test]
fn a_quiet_link_is_not_asked_all_the_time() {
    let always = ("Grip-Link", "</next>; rel=next; timeout=0");
    let fields = [STREAM, ("Grip-Channel", "c"), always];
    let mut session = begin(&hub(), &fields, true);
    assert!(matches!(say(&mut session, SECOND / 2).1, Step::Wait { .. }));
    asks(&mut session, SECOND);
    session.answered(Some(hold(&fields)), &Bytes::new(), SECOND);
    assert!(matches!(say(&mut session, SECOND).1, Step::Wait { .. }));
}

/// The output of a session whose back end responds to every link request with `headers`.
fn drain(session: &mut Session, headers: &[(&str, &str)], now: Duration) -> String {
    let mut output = String::new();
    for _ in 0..5 {
        let (text, step) = say(session, now);
        output += &text;
        match step {
            Step::Ask(_) => session.answered(Some(hold(headers)), &Bytes::new(), now),
            Step::Wait { .. } => return output,
            step => panic!("{step:?} after {output:?}"),
        }
    }
    panic!("the link is requested in a loop; output: {output:?}");
}

fn publish_without_id(hub: &Hub, stream: &str) {
    let json = format!(r#"{{"items":[{{"channel":"c","http-stream":{stream}}}]}}"#);
    let items = parse_items(json.as_bytes()).expect("valid items");
    hub.publish(items, Duration::ZERO).expect("publishes");
}

#[test]
fn items_of_a_lagging_publisher_are_not_delivered_twice() {
    for batch_len in 1..=5 {
        let hub = hub();
        publish(&hub, 1, "");
        let headers = [STREAM, ("Grip-Channel", "c; prev-id=5"), NEXT];
        let mut session = begin(&hub, &headers, true);
        let mut output = drain(&mut session, &headers, SECOND);
        for batch in [2, 3, 4, 5, 6].chunks(batch_len) {
            batch.iter().for_each(|id| publish(&hub, *id, ""));
            output += &drain(&mut session, &headers, SECOND);
        }
        assert_eq!(output, "6 ", "batches of {batch_len}");
    }
}

#[test]
fn a_link_request_does_not_replay_items_without_an_id() {
    let hub = hub();
    publish(&hub, 1, "");
    let headers = [STREAM, ("Grip-Channel", "c; prev-id=1"), NEXT];
    let mut session = begin(&hub, &headers, true);
    publish_without_id(&hub, r#"{"content":"once"}"#);
    publish_without_id(&hub, r#"{"action":"hint"}"#);
    assert_eq!(drain(&mut session, &headers, SECOND), "once");
}

#[test]
fn a_close_applies_only_to_sessions_that_were_open() {
    let hub = hub();
    publish(&hub, 1, "");
    let headers = [STREAM, ("Grip-Channel", "c; prev-id=1")];
    let mut open = begin(&hub, &headers, true);
    publish_without_id(&hub, r#"{"action":"close"}"#);
    publish(&hub, 2, "");
    assert_eq!(
        say(&mut open, SECOND),
        (String::new(), Step::End(Ending::Closed))
    );
    let mut later = begin(&hub, &headers, true);
    assert_eq!(drain(&mut later, &headers, SECOND), "2 ");
}

#[test]
fn a_channel_name_is_decoded_as_django_encodes_it() {
    let hold = hold(&[
        ("M0-Hold", "stream"),
        ("M0-Channel", "=?utf-8?b?5paw6Ze7?="),
    ]);
    assert_eq!(hold.channels[0].channel.as_str(), "新闻");
}
