//! What holds for any input to the decoders of recordings.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use crate::id::{RecordingId, checksum};
use crate::request::{NewRecording, RecordingRequest};
use crate::scope::{PREFIX, parse};

/// Stands for a secret in an input.
const SECRET: &str = "s3cr3t";

/// For the fuzzer: decodes `input` as each body, as an ID and as the rest of a scope.
#[doc(hidden)]
pub fn fuzz_recording(input: &[u8]) {
    let bodies = [
        NewRecording::parse(input).map(drop),
        RecordingRequest::parse(input).map(|request| check_request(&request)),
    ];
    for fault in bodies.into_iter().filter_map(Result::err) {
        assert!(!fault.detail.unwrap_or_default().contains(SECRET));
    }

    let text = String::from_utf8_lossy(input);
    // Anyone can compute a checksum.
    let forged = URL_SAFE_NO_PAD.encode([input, &checksum(input)].concat());
    for text in [&*text, &forged] {
        if let Some(id) = RecordingId::parse(text) {
            assert_eq!(id.to_string(), text);
            assert!(parse(&format!("{PREFIX}{id}")).is_ok());
            assert!((0.0..=1.0).contains(&id.jitter()));
            std::hint::black_box(id.age());
        }
    }
    if let Ok((id, part)) = parse(&format!("{PREFIX}{text}")) {
        let pieces = Vec::from_iter([id].into_iter().chain(part));
        assert_eq!(pieces.join("/"), text);
    }
}

fn check_request(request: &RecordingRequest) {
    std::hint::black_box((request.duration(), request.max_age()));
    for statement in &request.statements {
        let index = statement.connection.unwrap_or(0);
        assert!(index == 0 || index < request.connections.len());
        if let Some(part) = &statement.part {
            assert!(parse(&format!("{PREFIX}id/{part}")).is_ok());
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::Index;

    use super::*;

    const BODY: &str = include_str!("../../../../fuzz/seeds/recording/body");

    proptest! {
        #[test]
        fn a_damaged_body_causes_no_panic_and_reveals_no_secret(
            start: Index,
            len in 0..30_usize,
            replacement in r#"[\[\]{}",:0-9e-]{0,4}|"s3cr3t""#,
        ) {
            let mut body = BODY.to_owned();
            let start = start.index(body.len());
            body.replace_range(start..body.len().min(start + len), &replacement);
            fuzz_recording(body.as_bytes());
        }

        #[test]
        fn a_forged_id_causes_no_panic(mut fields in prop::collection::vec(any::<u8>(), 44)) {
            // The format, and a time that can be represented.
            fields[0] = 1;
            fields[17..19].fill(0);
            fuzz_recording(&fields);
        }
    }
}
