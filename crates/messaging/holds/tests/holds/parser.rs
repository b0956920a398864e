//! The parser of a backend's server-sent events.

use std::io::Write;

use holds::Event;
use holds::finite::{EventParser, Remainder};
use proptest::collection::vec;
use proptest::prelude::*;

fn parse<'a>(pieces: impl IntoIterator<Item = &'a [u8]>) -> (Vec<Event>, Remainder) {
    let mut parser = EventParser::new(1 << 20);
    let mut events = Vec::new();
    for piece in pieces {
        parser.write_all(piece).unwrap();
        events.extend(parser.take());
    }
    (events, parser.finish())
}

fn event(name: Option<&str>, data: &str) -> Event {
    Event::new(name, data).unwrap()
}

proptest! {
    #[test]
    fn events_survive_any_split_and_any_line_ending(
        events in vec((prop::option::of("[a-zé:]{1,5}"), "[ a:é😀\n]{0,12}"), 0..6),
        line_end in prop::sample::select(&["\n", "\r", "\r\n"][..]),
        start in prop::sample::select(&["", "\u{FEFF}", ": hello\n\n", "retry: 5\nid: 7\n\n"][..]),
        piece_len in 1..20usize,
    ) {
        let expected = events.iter().map(|(name, data)| event(name.as_deref(), data));
        let expected = Vec::from_iter(expected);
        let mut encoded = start.as_bytes().to_vec();
        for event in &expected {
            wire::sse::message(event.name.as_deref(), None, &event.data, &mut encoded);
        }
        let encoded = String::from_utf8(encoded).unwrap().replace('\n', line_end);
        let parsed = parse(encoded.as_bytes().chunks(piece_len));
        prop_assert_eq!(parsed, (expected, Remainder::Nothing));
    }
}

#[test]
fn a_name_without_data_does_not_reach_the_next_event() {
    let (events, _) = parse([&b"event: lost\n\ndata:a\ndata\n\nevent:\ndata: \xFF\n\n"[..]]);
    assert_eq!(events, [event(None, "a\n"), event(None, "\u{FFFD}")]);
}

#[test]
fn the_remainder_shows_where_the_input_ended() {
    let remainder = |text: &str| parse([text.as_bytes()]).1;
    assert_eq!(remainder("data: a\n\n: bye"), Remainder::Nothing);
    assert_eq!(remainder("data: a\n"), Remainder::Event(event(None, "a")));
    assert_eq!(remainder("data: a"), Remainder::PartialLine);
}

#[test]
fn a_line_an_event_and_untaken_events_are_all_bounded() {
    for piece in ["data", "data: line\n", "data:\n\n"] {
        let mut parser = EventParser::new(1000);
        let error = parser.write_all(piece.repeat(1000).as_bytes()).unwrap_err();
        assert!(error.to_string().contains("holds.finite_stream_bytes"));
    }
}
