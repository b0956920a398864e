//! Names, scopes and request bodies as people write them.

use events::{Key, Scope, input};
use proptest::prelude::*;

#[test]
fn names_have_one_spelling() {
    for name in [
        "0/18446744073709551616/340282366920938463463374607431768211455",
        "@007/Ord ers/é@x.org",
        "-1/+1/1.0",
    ] {
        assert_eq!(name.parse::<Key>().unwrap().as_str(), name);
    }
    let uuid = "a/b/0B9E3F5C-7D1A-4C62-9A55-3F0C8D2E71B4";
    assert_eq!(uuid.parse::<Key>().unwrap().as_str(), uuid.to_lowercase());
    for (name, cause) in [
        ("a/b", "ORG/TYPE/ID"),
        ("a/b/007", "@007"),
        ("a/b/340282366920938463463374607431768211456", "128-bit"),
        ("a//c", "1 to 255 bytes"),
        ("a/*/c", "`*`"),
        ("a/b/c,d", "','"),
        ("a/b/c\n", r"'\n'"),
    ] {
        let text = name.parse::<Key>().unwrap_err().text();
        assert!(text.contains(cause), "{text}");
    }
}

#[test]
fn scopes_are_normalised_or_rejected_with_the_cause() {
    let scope: Scope = "b,a,b/;shard=2;latency=0.5s;op=Create,1".parse().unwrap();
    assert_eq!(
        scope.to_string(),
        "events:a,b/*/*;op=write,create;latency=500ms;shard=2"
    );
    for (scope, cause) in [
        ("a/b/c/d", "ORG/TYPE/ID"),
        ("a/**", "whole segment"),
        ("a/ord*", "whole segment"),
        ("a/b, c", "remove the space"),
        ("a/b?op=write", "`;op=write`"),
        ("a;latency=-1", "such as 500ms"),
        ("a;latency=fast", "such as 500ms"),
        ("a;op=read", "unknown op"),
        ("a;op=write;op=trim", "twice"),
        ("a;ops=write", "unknown option"),
    ] {
        let text = scope.parse::<Scope>().unwrap_err().text();
        assert!(text.contains(cause), "{text}");
    }
}

#[test]
fn a_batch_is_the_same_in_every_layout() {
    let (a, b) = (
        r#"{"type":"a","data":{"n": 1.0}}"#,
        r#"{"data_base64":"AAE","type":"b"}"#,
    );
    let expected = input::events(format!("[{a},{b}]").as_bytes()).unwrap();
    for body in [
        format!("{a}\n{b}"),
        format!("\u{feff}{a}\r\n\r\n{b}\r\n"),
        format!("\u{feff} [\r\n  {a},\r\n  {b}\r\n]\r\n"),
    ] {
        assert_eq!(
            input::events(body.as_bytes()).unwrap(),
            expected,
            "{body:?}"
        );
    }
}

#[test]
fn a_bad_event_rejects_the_batch_and_names_its_line() {
    for (line, cause) in [
        (&br#"{"type":"a","data":"#[..], "line 3"),
        (br#"{"data":1}"#, "missing field `type`"),
        (br#"{"type":"a","payload":1}"#, "unknown field `payload`"),
        (br#"{"type":""}"#, "1 to 255 bytes"),
        (br#"{"type":"a","time":"yesterday"}"#, "`time`"),
        (br#"{"type":"a","data":1,"data_base64":""}"#, "not both"),
        (br#"{"type":"a","data_base64":"!"}"#, "`data_base64`"),
        (b"{\"type\":\"caf\xe9\"}", "UTF-8"),
        (b"7", "an event object"),
    ] {
        let body = [b"{\"type\":\"a\"}\n\n", line, b"\n{\"type\":\"a\"}\n"].concat();
        let text = input::events(&body).unwrap_err().text();
        assert!(text.contains("line 3: ") && text.contains(cause), "{text}");
    }
    let oversized = input::events(r#"{"type":"a"}"#.repeat(100_001).as_bytes()).unwrap_err();
    assert!(oversized.text().contains("100000 events"));
    for empty in ["", "[]", "\n"] {
        assert_eq!(
            input::events(empty.as_bytes()).unwrap_err().members["number"],
            2000
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::with_cases(2_000)
    })]

    #[test]
    fn a_canonical_scope_parses_to_itself(
        text in "([a0@*,/é]|;op=|;latency=|;shard=|write|5|ms|s|e9|\\.){0,12}"
    ) {
        if let Ok(scope) = text.parse::<Scope>() {
            assert_eq!(scope.to_string().parse::<Scope>().unwrap(), scope);
        }
    }
}
