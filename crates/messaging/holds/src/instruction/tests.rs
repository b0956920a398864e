//! Instructions as back ends write them.

use super::*;
use crate::limits::KEEP_ALIVE_BYTES_MAX;

fn take(status: u16, fields: &[(&str, &str)]) -> (Result<Instruction, Fault>, HeaderMap) {
    let mut headers = HeaderMap::new();
    for (name, value) in fields {
        let name: HeaderName = name.parse().unwrap();
        headers.append(name, value.parse().unwrap());
    }
    let status = StatusCode::from_u16(status).unwrap();
    (Instruction::take(status, &mut headers), headers)
}

fn hold(fields: &[(&str, &str)]) -> Hold {
    match take(200, fields) {
        (Ok(Instruction::Hold(hold)), _) => *hold,
        (other, _) => panic!("{fields:?}: {other:?}"),
    }
}

fn names(hold: &Hold) -> Vec<&str> {
    hold.channels
        .iter()
        .map(|joining| joining.channel.as_str())
        .collect()
}

#[test]
fn an_m0_hold_needs_its_mode_its_status_and_a_channel() {
    let m0 = hold(&[
        ("m0-hold", "STREAM"),
        ("M0-Channel", "news, \"a,b\""),
        ("M0-Channel", "sport"),
    ]);
    assert_eq!(
        (m0.mode, names(&m0)),
        (Mode::Stream, vec!["news", "a,b", "sport"])
    );
    assert_eq!(
        hold(&[("M0-Hold", "websocket"), ("M0-Channel", "a")]).mode,
        Mode::Socket
    );
    let news = &[("M0-Hold", "stream"), ("M0-Channel", "news")];
    for status in [201, 404] {
        let (instruction, headers) = take(status, news);
        assert!(matches!(instruction, Ok(Instruction::Pass)), "{status}");
        assert!(headers.is_empty(), "{headers:?}");
    }
    let many: Vec<_> = (0..=HOLD_CHANNELS_MAX).map(|n| format!("c{n}")).collect();
    let void: [(&[(&str, &str)], Fault); 4] = [
        (
            &[("M0-Hold", "strem"), ("M0-Channel", "news")],
            Fault::UnknownMode,
        ),
        (&[("M0-Hold", "stream")], Fault::NoChannel),
        (
            &[("M0-Hold", "stream"), ("M0-Channel", "")],
            Fault::NoChannel,
        ),
        (
            &[("M0-Hold", "stream"), ("M0-Channel", &many.join(","))],
            Fault::Many(HOLD_CHANNELS_MAX),
        ),
    ];
    for (fields, fault) in void {
        match take(200, fields) {
            (Ok(Instruction::Void(why)), headers) => {
                assert_eq!(why, fault, "{fields:?}");
                assert!(headers.is_empty(), "{headers:?}");
            }
            (other, _) => panic!("{fields:?}: {other:?}"),
        }
    }
}

#[test]
fn channels_of_grip_add_up_with_their_parameters() {
    let grip = hold(&[
        ("Grip-Hold", "stream"),
        ("Grip-Channel", "a; prev-id=5; filter=skip-self, b"),
        ("Grip-Channel", "\"c,d\"; filter=build-id, a"),
        ("Grip-Set-Meta", "user=\"42\", id_format=\"a:%(a)s\""),
    ]);
    assert_eq!(names(&grip), ["a", "b", "c,d"]);
    assert_eq!(grip.channels[0].prev_id.as_deref(), Some("5"));
    assert_eq!(grip.channels[2].filters, ["build-id".into()]);
    assert_eq!(
        grip.session.get("id_format").map(|it| &**it),
        Some("a:%(a)s")
    );
    assert!(!grip.is_plain());
    assert!(hold(&[("Grip-Hold", "stream"), ("Grip-Channel", "a")]).is_plain());
}

#[test]
fn a_grip_instruction_that_can_not_be_followed_is_a_fault() {
    let many: Vec<_> = (0..=HOLD_CHANNELS_MAX).map(|n| format!("c{n}")).collect();
    let cases: [(&[(&str, &str)], Fault); 7] = [
        (
            &[("Grip-Hold", "foo"), ("Grip-Channel", "a")],
            Fault::UnknownMode,
        ),
        (&[("Grip-Hold", "stream")], Fault::NoChannel),
        (
            &[("Grip-Hold", "stream"), ("Grip-Channel", &many.join(","))],
            Fault::Many(HOLD_CHANNELS_MAX),
        ),
        (
            &[("Grip-Hold", "stream"), ("Grip-Channel", "a; filter=mine")],
            Fault::UnknownFilter("mine".into()),
        ),
        (
            &[
                ("Grip-Hold", "stream"),
                ("Grip-Channel", "a"),
                ("M0-Hold", "stream"),
            ],
            Fault::BothDialects,
        ),
        (
            &[
                ("Grip-Hold", "response"),
                ("Grip-Channel", "a"),
                ("Grip-Timeout", "soon"),
            ],
            Fault::Field("Grip-Timeout"),
        ),
        (
            &[("Grip-Link", "/next; rel=next")],
            Fault::Field("Grip-Link"),
        ),
    ];
    for (fields, fault) in cases {
        let (taken, headers) = take(200, fields);
        assert_eq!(taken.unwrap_err(), fault, "{fields:?}");
        assert!(headers.is_empty(), "{headers:?}");
    }
}

#[test]
fn the_other_fields_of_grip_are_read() {
    let grip = hold(&[
        ("Grip-Hold", "response"),
        ("Grip-Channel", "a"),
        ("Grip-Timeout", "2"),
        (
            "Grip-Keep-Alive",
            r":ka\n\n; format=cstring; timeout=20; mode=interval",
        ),
        (
            "Grip-Link",
            "</next?a=1,2>; rel=next; timeout=9, </gone>; rel=gone",
        ),
        ("Grip-Status", "304 Not Modified"),
        ("Grip-Expose-Headers", "ETag, x-own"),
    ]);
    assert_eq!(grip.timeout, Duration::from_secs(5));
    let keep_alive = grip.keep_alive.unwrap();
    assert_eq!(
        (&keep_alive.content[..], keep_alive.after.as_secs()),
        (&b":ka\n\n"[..], 20)
    );
    let next = grip.next.unwrap();
    assert_eq!((&*next.uri, next.timeout.as_secs()), ("/next?a=1,2", 9));
    assert_eq!(grip.gone.as_deref(), Some("/gone"));
    assert_eq!(grip.status.unwrap().code, 304);
    assert_eq!(grip.exposed.unwrap().len(), 2);
    let too_long = "x".repeat(KEEP_ALIVE_BYTES_MAX + 1);
    for bad in [r"\q; format=cstring", &too_long] {
        let fields = [
            ("Grip-Hold", "stream"),
            ("Grip-Channel", "a"),
            ("Grip-Keep-Alive", bad),
        ];
        let fault = take(200, &fields).0.unwrap_err();
        assert_eq!(fault, Fault::Field("Grip-Keep-Alive"));
    }
}

#[test]
fn an_instruction_in_the_body_is_like_one_in_the_head() {
    let kind = [("Content-Type", "application/grip-instruct; charset=utf-8")];
    assert!(matches!(take(200, &kind).0, Ok(Instruction::InBody)));
    assert_eq!(take(403, &kind).0.unwrap_err(), Fault::Status);
    let json = br#"{"hold":{"mode":"stream","channels":[{"name":"a"},{"name":"b","prev-id":"4"}]},
        "response":{"headers":{"Content-Type":"text/event-stream","Grip-Hold":"stream"},
        "body":": x\n\n"}}"#;
    let (hold, answer) = Hold::from_body(json).unwrap();
    let hold = hold.unwrap();
    assert_eq!((hold.mode, names(&hold)), (Mode::Stream, vec!["a", "b"]));
    assert_eq!(&answer.body[..], b": x\n\n");
    assert_eq!(answer.headers.len(), 1);
    assert!(Hold::from_body(b"{").is_err());
}

#[test]
fn a_back_end_may_name_any_scope_of_one_feed() {
    let scoped = hold(&[
        ("Tidings-Hold", "doc:/notes/"),
        ("Tidings-Hold", "doc:/a.md"),
    ]);
    assert_eq!(scoped.scopes.len(), 2);
    let held = hold(&[
        ("Tidings-Hold", "hold:prices"),
        ("Tidings-Session", "user=\"7\""),
    ]);
    assert_eq!(names(&held), ["prices"]);
    assert_eq!(held.session.len(), 1);
    for fields in [
        &[("Tidings-Hold", "hold:a"), ("Tidings-Hold", "doc:/a")][..],
        &[("Tidings-Hold", "mail:a")],
    ] {
        assert!(
            matches!(take(200, fields).0, Ok(Instruction::Void(_))),
            "{fields:?}"
        );
    }
}
