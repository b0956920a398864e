//! A backend's server-sent events: no byte changes, and the split does not matter.

#![no_main]

use std::io::Write;

use holds::finite::EventParser;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    let blocks = parse([input]);
    let text = String::from_utf8_lossy(input);
    let text = text.strip_prefix('\u{FEFF}').unwrap_or(&text);
    assert!(text.starts_with(&blocks.concat()));
    assert_eq!(parse(input.chunks(1)).concat(), blocks.concat());
});

fn parse<'a>(pieces: impl IntoIterator<Item = &'a [u8]>) -> Vec<String> {
    let mut parser = EventParser::new(usize::MAX, None);
    for piece in pieces {
        parser.write_all(piece).expect("the parser has no limit");
    }
    parser.take()
}
