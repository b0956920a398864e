//! The parser of a backend's server-sent events.

use std::io::Write;

use holds::finite::{EventParser, Remainder};
use proptest::collection::vec;
use proptest::prelude::*;

fn parse<'a>(pieces: impl IntoIterator<Item = &'a [u8]>) -> (Vec<String>, Remainder) {
    let mut parser = EventParser::new(1 << 20, None);
    let mut blocks = Vec::new();
    for piece in pieces {
        parser.write_all(piece).unwrap();
        blocks.extend(parser.take());
    }
    (blocks, parser.finish())
}

proptest! {
    #[test]
    fn events_and_bytes_survive_any_split_and_any_line_ending(
        events in vec(("(: hi\n\n?)?", "((event|id|data)(: [ a:é😀]{0,9})?\n(:\n)?){1,3}"), 0..6),
        line_end in prop::sample::select(&["\n", "\r", "\r\n"][..]),
        start in prop::sample::select(&["", "\u{FEFF}"][..]),
        piece_len in 1..20usize,
    ) {
        let text = events.iter().map(|(comment, event)| format!("{comment}{event}\n"));
        let text = String::from_iter(text).replace('\n', line_end);
        let (blocks, remainder) = parse(format!("{start}{text}").as_bytes().chunks(piece_len));
        prop_assert_eq!((blocks.concat(), remainder), (text, Remainder::Nothing));
        let found = blocks.iter().filter(|block| !block.starts_with([':', '\r', '\n']));
        let found = found.map(|block| block.trim_end_matches(['\r', '\n']).replace(line_end, "\n"));
        let expected = events.iter().map(|(_, event)| event.trim_end_matches('\n'));
        prop_assert_eq!(Vec::from_iter(found), Vec::from_iter(expected));
    }
}

#[test]
fn the_remainder_shows_where_the_input_ended() {
    let remainder = |text: &str| parse([text.as_bytes()]).1;
    assert_eq!(remainder("data: a\n\n: bye"), Remainder::Nothing);
    assert_eq!(
        remainder("data: a\r"),
        Remainder::Event("data: a\n\n".into())
    );
    assert_eq!(remainder("data: a"), Remainder::PartialLine);
}

#[test]
fn only_the_last_event_marks_the_end() {
    for (final_event, text, expected) in [
        (Some("done"), "event: done\ndata: 1\n\n: ping\n\n", true),
        (Some("done"), "event:done\n\n", true),
        (Some("[DONE]"), "data: [DONE]\n\n", true),
        (Some("done"), "event: done\n\ndata: a\n\n", false),
        (Some("done"), "data: [DONE]\n\n: end\n", false),
        (None, "data: a\n\n: end\n", true),
        (None, ": end\n\ndata: a\n\n", false),
    ] {
        let mut parser = EventParser::new(1000, final_event.map(str::to_owned));
        parser.write_all(text.as_bytes()).unwrap();
        assert_eq!(parser.has_end_marker(), expected, "{text:?}");
    }
}

#[test]
fn a_line_an_event_and_untaken_events_are_all_bounded() {
    for piece in ["data", "data: line\n", "data:\n\n", "\n"] {
        let mut parser = EventParser::new(1000, None);
        let error = parser.write_all(piece.repeat(1000).as_bytes()).unwrap_err();
        assert!(error.to_string().contains("holds.finite_stream_bytes"));
    }
}
