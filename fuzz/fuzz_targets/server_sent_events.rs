//! A backend's server-sent events: the split does not matter, and re-encoding changes no event.

#![no_main]

use std::io::Write;

use holds::Event;
use holds::finite::EventParser;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    let events = parse([input]);
    assert_eq!(parse(input.chunks(1)), events);
    let mut encoded = Vec::new();
    for event in &events {
        wire::sse::message(event.name.as_deref(), None, &event.data, &mut encoded);
    }
    assert_eq!(parse([&encoded[..]]), events);
});

fn parse<'a>(pieces: impl IntoIterator<Item = &'a [u8]>) -> Vec<Event> {
    let mut parser = EventParser::new(usize::MAX);
    for piece in pieces {
        parser.write_all(piece).expect("the parser has no limit");
    }
    parser.take()
}
