//! Hold instructions in headers or a body: limits hold, and no instruction header reaches a client.

#![no_main]

use holds::{Hold, Instruction, limits};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    if let Ok((hold, response)) = Hold::from_body(input) {
        hold.iter().for_each(check);
        assert!(!response.headers.keys().any(is_instruction));
    }
    let lines = input.split(|byte| *byte == b'\n').take(100);
    let pairs = lines.filter_map(header);
    let mut headers: HeaderMap = pairs.clone().collect();
    let instruction = Instruction::take(StatusCode::OK, &mut headers);
    if let Ok(Instruction::Hold(hold) | Instruction::Resumable(hold)) = instruction {
        check(&hold);
    }
    let others: HeaderMap = pairs.filter(|(name, _)| !is_instruction(name)).collect();
    assert_eq!(headers, others);
});

fn header(line: &[u8]) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = line.split_at(line.iter().position(|byte| *byte == b':')?);
    Some((name.try_into().ok()?, value[1..].try_into().ok()?))
}

fn is_instruction(name: &HeaderName) -> bool {
    let has_prefix = |prefix| name.as_str().starts_with(prefix);
    ["tidings-resumable", "tidings-session"].contains(&name.as_str())
        || ["grip-", "m0-", "tidings-hold"].into_iter().any(has_prefix)
}

fn check(hold: &Hold) {
    assert!(hold.channels.len() <= limits::HOLD_CHANNELS_MAX);
    for (index, entry) in hold.channels.iter().enumerate() {
        assert!(entry.filters.len() <= limits::CHANNEL_FILTERS_MAX);
        let earlier = &hold.channels[..index];
        assert!(earlier.iter().all(|other| other.channel != entry.channel));
    }
    assert!(hold.keep_alive.iter().all(|it| !it.after.is_zero()));
    for uri in hold.next.iter().map(|link| &link.uri).chain(&hold.gone) {
        assert!(uri.bytes().all(|byte| byte.is_ascii_graphic()));
    }
}
