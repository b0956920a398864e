//! Settings that can be read, and that prevent a start.

use super::load;

const ROOM: &str = "[channels.room]\npolicy = 'true'\nhistory = 5\n";

#[test]
fn an_age_that_deletes_data_needs_a_unit_and_either_line_works() {
    for (table, key) in [
        ("[[events.retention]]\nscope = 'a'\n", "max_age_ms"),
        (
            "[[documents.retention]]\npath = '/a'\n",
            "archived_max_age_ms",
        ),
        (ROOM, "history_age_ms"),
        ("[holds]\n", "replay_age_ms"),
    ] {
        for (number, readings) in [
            ("30", ["30ms", "30s"]),
            ("'3600'", ["3s 600ms", "1h"]),
            ("2_592_000", ["43m 12s", "30d"]),
            ("90000", ["1m 30s", "1d 1h"]),
        ] {
            let error = load(&format!("{table}{key} = {number}"), &[], &[]).unwrap_err();
            let line = table.lines().count() + 1;
            assert!(error.starts_with(&format!("FILE:{line}: ")), "{error}");
            for reading in readings {
                let line = format!("{key} = \"{reading}\"");
                assert!(error.contains(&format!("`{line}`")), "{error}");
                let settings = load(&format!("{table}{line}"), &[], &[]).unwrap();
                let printed = load(&settings.print(), &[], &[]).unwrap();
                assert_eq!(printed.print(), settings.print());
            }
        }
        for unknown in ["30M", "1y"] {
            let error = load(&format!("{table}{key} = '{unknown}'"), &[], &[]).unwrap_err();
            assert!(error.contains("a duration with its unit"), "{error}");
        }
    }
}

#[test]
fn the_age_in_force_is_the_one_that_needs_a_unit() {
    let text = format!("{ROOM}history_age_ms = 30\n[holds]\nreplay_age_ms = 30");
    let names = [
        "TIDINGS_CHANNELS_ROOM_HISTORY_AGE_MS",
        "TIDINGS_HOLDS_REPLAY_AGE_MS",
    ];
    load(&text, &names.map(|name| (name, "1h")), &[]).unwrap();
    let error = load(ROOM, &names.map(|name| (name, "90000")), &[]).unwrap_err();
    for name in names {
        assert!(error.contains(&format!("`{name}=1d1h`")), "{error}");
    }
}

#[test]
fn refusals_precede_an_error_that_ends_the_reading() {
    let error = load("holds.replay_age_ms = 30\nserve.mrak = 1", &[], &[]).unwrap_err();
    let lines = Vec::from_iter(error.lines());
    assert!(lines[0].contains("needs a unit"), "{error}");
    assert!(lines[1].contains("unknown key"), "{error}");
}

#[test]
fn a_limit_of_quic_outside_its_section_fails_with_its_new_name() {
    let mut keys = super::keys::all().filter(|key| key.section == "limits.mark");
    let first = keys.next().unwrap();
    for key in keys.chain([first]) {
        let error = load(&format!("[limits]\n{} = 5", key.name), &[], &[]).unwrap_err();
        assert!(error.starts_with("FILE:2: "), "{error}");
        assert!(error.contains(&key.full_name()), "{error}");
        let old = key.variable().replace("_MARK", "");
        let error = load("", &[(&old, "5")], &[]).unwrap_err();
        assert!(error.contains(&key.variable()), "{error}");
    }
    let error = load("limits.connections = 5", &[], &[]).unwrap_err();
    assert!(error.ends_with("in [limits.web] for HTTP"), "{error}");
    load("limits.memory_bytes = '1GiB'", &[], &[]).unwrap();
}

/// Every line that prevents a start.
fn refusals(text: &str, variables: &[(&str, &str)]) -> String {
    let refused = load(text, variables, &[]).map(|settings| settings.refusals().check().err());
    refused.map_or_else(
        |error| error,
        |error| error.as_ref().map(ToString::to_string).unwrap_or_default(),
    )
}

#[test]
fn a_placeholder_in_any_secret_is_refused_with_the_variable_to_set() {
    let is_secret = |key: &&super::key::Key| {
        let mut settings = super::Settings::default();
        key.set(&mut settings, &"s".repeat(32));
        matches!(key.show(&settings), super::Shown::Hidden)
    };
    let keys = super::keys::all().filter(is_secret);
    let mut cases = Vec::from_iter(keys.map(|key| (key.full_name(), key.variable())));
    assert!(cases.len() > 10);
    for name in [
        "pusher.shop.key",
        "pusher.shop.secret",
        "pusher.shop.webhook_headers.X-Key",
        "webhooks.all.secret",
        "webhooks.all.proxy",
        "webhooks.all.headers.Authorization",
    ] {
        let variable = format!("TIDINGS_{}", name.replace(['.', '-'], "_").to_uppercase());
        cases.push((name.to_owned(), variable));
    }
    for (name, variable) in cases {
        for value in [
            "${A}",
            "$APP_SECRET",
            "$(APP_SECRET)",
            "${app_secret:-none}",
            "Bearer ${TOKEN}",
            "new,$OLD",
            "postgres://app:${PASSWORD}@db/app",
            "http://app:$PASSWORD@proxy",
        ] {
            let text = format!("{name} = '{value}'");
            let refused = refusals(&text, &[]);
            assert!(
                refused.contains(&format!("set {variable} to")),
                "{text}: {refused}"
            );
            let replaced = refusals(&text, &[(&variable, &"s".repeat(32))]);
            assert!(!replaced.contains("placeholder"), "{text}: {replaced}");
        }
    }
}

#[test]
fn a_secret_may_have_a_dollar_sign() {
    for secret in [
        "$ecret",
        "$2B$12$ABC",
        "a$BC",
        "a:$BC/d",
        "$",
        "${}",
        "x${A}y",
    ] {
        assert_eq!(
            refusals(&format!("pusher.shop.secret = '{secret}'"), &[]),
            ""
        );
    }
}
