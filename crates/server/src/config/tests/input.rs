//! Values as people type them, and the location of each error.

use super::load;

/// The value of `key` in `--print-config`, after setting it in a variable and in a file.
fn printed(key: &str, typed: &str) -> Result<String, String> {
    let key = super::keys::find(key).unwrap();
    let shown = |settings| match key.show(&settings) {
        super::Shown::Value(value) => value.trim_matches('"').to_owned(),
        _ => panic!("{} has no value", key.name),
    };
    let file = format!("[{}]\n{} = {typed:?}\n", key.section, key.name);
    let from_variable = load("", &[(&key.variable(), typed)], &[]).map(shown);
    assert_eq!(
        load(&file, &[], &[]).map(shown).ok(),
        from_variable.clone().ok()
    );
    from_variable
}

#[test]
fn values_are_read_as_people_type_them() {
    let notes = std::env::home_dir().unwrap().join("no such notes");
    for (key, typed, plain) in [
        ("serve.http", "localhost:8080", "127.0.0.1:8080"),
        ("serve.http", "HTTP://LocalHost:81/", "127.0.0.1:81"),
        ("serve.http", ":81", "127.0.0.1:81"),
        ("serve.http", "81\r", "127.0.0.1:81"),
        ("serve.http", "\"[::]:81\"", "[::]:81"),
        ("serve.http", "False", "off"),
        ("serve.http", "OFF", "off"),
        ("serve.tls", "True", "true"),
        ("serve.tls", "yes", "true"),
        ("serve.tls", "1\n", "true"),
        ("serve.dev", "No", "false"),
        ("serve.log_format", "JSON", "json"),
        ("serve.build", "v2\r\n", "v2"),
        ("serve.data", "~/no such notes\r", notes.to_str().unwrap()),
        ("auth.jwks", "~/no such notes", notes.to_str().unwrap()),
        (
            "serve.origins",
            "[\"https://a.example\"]",
            "[\"https://a.example\"]",
        ),
        ("limits.mark.watches", " 2_000\r", "2000"),
        ("limits.mark.heartbeat_ms", "20s", "20000"),
        ("limits.mark.heartbeat_ms", "1.5 seconds", "1500"),
        ("limits.mark.heartbeat_ms", "250ms", "250"),
        ("limits.mark.lifetime_ms", "1h30m", "5400000"),
        ("holds.replay_age_ms", "168h", "7d"),
        ("limits.memory_bytes", "512MB", "512000000"),
        ("limits.memory_bytes", "512Mi", "536870912"),
        ("holds.journal_bytes", "1.5 gib", "1610612736"),
    ] {
        assert_eq!(printed(key, typed).as_deref(), Ok(plain), "{typed:?}");
    }
}

#[test]
fn ambiguous_values_are_rejected_and_shown() {
    for (key, typed, shown) in [
        ("serve.http", "0", "not 0"),
        (
            "serve.http",
            "https://localhost:81",
            "not https://localhost:81",
        ),
        ("serve.http", "localhost", "not localhost"),
        ("serve.tls", "maybe", "not maybe"),
        ("limits.mark.watches", "20s", "not 20s"),
        ("limits.mark.watches", "2\u{200b}0\r", "not 2\\u{200b}0\\r"),
        ("limits.mark.watches", "1,000", "not 1,000"),
        (
            "limits.mark.heartbeat_ms",
            "1500us",
            "such as 20s, not 1500us",
        ),
        ("limits.mark.heartbeat_ms", "-1s", "not -1s"),
        ("limits.mark.heartbeat_ms", "1 month", "not 1 month"),
        ("limits.mark.heartbeat_ms", "2d", "not 2d (172800000)"),
        ("limits.mark.answer_bytes", "4MB", "not 4MB (4000000)"),
        ("limits.memory_bytes", "1.5", "such as 16MiB, not 1.5"),
    ] {
        let error = printed(key, typed).unwrap_err();
        assert!(error.contains(key) && error.ends_with(shown), "{error}");
    }
}

/// Checks the error for `text`, also as Windows would save it.
fn assert_located(text: &str, start: &str, part: &str) {
    let windows = format!("\u{feff}{}\r\n", text.replace('\n', "\r\n"));
    for text in [text, &windows] {
        let error = load(text, &[], &[]).unwrap_err();
        assert!(
            error.starts_with(start) && error.contains(part),
            "{text:?}: {error}"
        );
    }
}

#[test]
fn every_error_starts_with_its_line_and_names_its_key() {
    for (text, start, part) in [
        (
            "[serve]\nlog = info",
            "FILE:2: log: ",
            "put the value in double quotes",
        ),
        ("[serve]\nlog = “info”", "FILE:2: log: ", "curly quotes"),
        ("[serve]\nHTTP = 1", "FILE:2: ", "did you mean serve.http?"),
        (
            "limits.web = { streams = 0 }",
            "FILE:1: ",
            "limits.web.streams",
        ),
        (
            "[serve]\n\ncertificate = 'c'",
            "FILE:3: ",
            "serve.certificate_key",
        ),
        (
            "[limits.mark]\nheartbeat_ms = '9s'\nidle_timeout_ms = '8s'",
            "FILE:2, FILE:3: ",
            "heartbeat_ms",
        ),
        (
            "[limits.web]\nidle_timeout_ms = 2",
            "FILE:2: ",
            "idle_timeout_ms",
        ),
        (
            "serve.http = 'off'\ndatabase.url = 'a.db'",
            "FILE:2, FILE:1: ",
            "database.url",
        ),
        ("[proxy]\nto = ['nowhere']", "FILE:2: ", "proxy.to"),
        (
            "[events.policy]\nread = 'a || b'",
            "FILE:2: ",
            "events.policy.read",
        ),
    ] {
        assert_located(text, start, part);
    }
}

#[test]
fn a_suggestion_is_what_the_author_meant() {
    for (text, part) in [
        ("serve.tls = True", "write `true`"),
        ("serve = { tls = FALSE } # no", "write `false`"),
        ("channels.room.presence=True", "write `true`"),
        ("queries.q.policy = True", "write `\"true\"`"),
        (r#"serve.data = "C:\Users\me""#, "use single quotes"),
        (r#"serve.data = "C:\data""#, "use single quotes"),
        (r"serve.data = C:\data", "in single quotes"),
        ("[channel.room]", "did you mean [channels.NAME]?"),
        ("[[channel]]", "did you mean [channels.NAME]?"),
        ("[query.q]", "did you mean [queries.NAME]?"),
        ("[entity.e]", "did you mean [entities.NAME]?"),
        ("[[channels]]", "write [channels.NAME]"),
        ("[[queries]]", "write [queries.NAME]"),
        ("[[limits.web]]", "write [limits.web]"),
        ("[[channels.room]]", "use single brackets"),
        ("[[queries.q]]", "use single brackets"),
        ("port = 8080", "did you mean serve.http?"),
        ("serve.port = 8080", "did you mean serve.http?"),
        ("proxy.port = 8080", "did you mean proxy.listen?"),
        ("database.path = 'a.db'", "did you mean database.url?"),
        ("serve.jwt_secret = 'a'", "did you mean auth.jwt_secret?"),
    ] {
        assert_located(text, "FILE:1: ", part);
    }
    let error = load("", &[("TIDINGS_SERVE_PORT", "80")], &[]).unwrap_err();
    assert!(error.ends_with("TIDINGS_SERVE_HTTP?"), "{error}");
}

#[test]
fn a_type_error_in_a_declaration_names_its_key() {
    for (table, line, part) in [
        ("queries.q", "policy = true", "write `\"true\"`"),
        ("queries.q", "sql = 5", "expected a string"),
        ("queries.q", "key = 5", "a list of strings"),
        ("queries.q", "max_limit = '5'", "integer; remove the quotes"),
        ("queries.q", "max_limit = -1", "a non-negative integer"),
        ("mutations.m", "sql = [5]", "a list of strings"),
        ("mutations.m", "publish = [{ event = 'e' }]", "`channel`"),
        ("entities.e", "columns = 'id'", "expected a list"),
        ("entities.e", "persist = 'maybe'", "expected a boolean"),
    ] {
        let key = line.split(' ').next().unwrap();
        let start = format!("FILE:2: [{table}]: {key}: ");
        assert_located(&format!("[{table}]\n{line}"), &start, part);
    }
    let start = "FILE:1: [queries.q]: missing field";
    assert_located("[queries.q]\npolicy = 'true'", start, "`sql`");
}

#[test]
fn a_boolean_in_a_declaration_has_the_forms_of_other_booleans() {
    let read = |value: &str| {
        let text = format!(
            "entities.e.persist = {value}\n[channels.a]\npolicy = 'true'\nhistory = 1\n\
             presence = {value}"
        );
        let settings = load(&text, &[], &[]).unwrap();
        (
            settings.queries.config.entities["e"].persist,
            settings.channels,
        )
    };
    for (typed, plain) in [
        ("'True'", "true"),
        ("'yes'", "true"),
        ("1", "true"),
        ("'OFF'", "false"),
    ] {
        assert_eq!(read(typed), read(plain), "{typed}");
    }
}

#[test]
fn only_listeners_that_cannot_both_bind_cause_a_warning() {
    for (text, count) in [
        ("serve.http = 9309", 1),
        ("serve.metrics = '0.0.0.0:8080'", 1),
        ("serve.metrics = '[::]:9309'", 1),
        ("serve.http = 8081\nproxy.to = 'http://127.0.0.1:1'", 1),
        ("holds.publish_listen = 8080", 1),
        ("serve.http = 8081", 0),
        ("serve.http = 6309", 0),
        ("serve.http = '127.0.0.2:9309'", 0),
        ("serve.http = '127.0.0.1:0'\nserve.admin = '127.0.0.1:0'", 0),
    ] {
        let warnings = load(text, &[], &[]).unwrap().warnings();
        assert_eq!(warnings.len(), count, "{text}: {warnings:?}");
    }
}

#[test]
fn an_error_in_a_channel_starts_with_its_line_or_variable() {
    let room = "[channels.room]\nparams = { id = \"int\" }\n";
    let open = format!("{room}policy = \"true\"\n");
    for (text, start, part) in [
        ("[channels]\nroom = 1", "FILE:2: ", "[channels.room]"),
        (room, "FILE:1: ", "missing policy"),
        (
            &format!("{room}policy = 'claims.a && claims.b'"),
            "FILE:3: ",
            "write `and`",
        ),
        (
            &format!("{room}policy = {{ ask = 'nowhere' }}"),
            "FILE:3: ",
            "ask `nowhere`",
        ),
        (
            &format!("{open}history = '100'"),
            "FILE:4: [channels.room]: history: ",
            "remove the quotes",
        ),
        (&format!("{open}history = 0"), "FILE:4: ", "history 0"),
        (&format!("{open}publish = '('"), "FILE:4: ", "publish"),
        (
            &format!("{open}events = ['a b']"),
            "FILE:4: ",
            "event `a b`",
        ),
        (&format!("{open}histry = 1"), "FILE:4: ", "`histry`"),
    ] {
        assert_located(text, start, part);
    }
    let history = "TIDINGS_CHANNELS_ROOM_HISTORY";
    let error = load(&format!("{open}history = 1"), &[(history, "0")], &[]).unwrap_err();
    assert!(error.starts_with(&format!("{history}: ")), "{error}");
}

#[test]
fn a_channel_variable_is_read_by_the_type_of_its_key() {
    let declared = "[channels.a]\npolicy = 'false'\n[channels.a-b]\npolicy = 'false'\n";
    let variables = [
        ("TIDINGS_CHANNELS_A_B_POLICY", "true\r"),
        ("TIDINGS_CHANNELS_A_B_PRESENCE", "Yes"),
        ("TIDINGS_CHANNELS_A_B_HISTORY", "1\r"),
        ("TIDINGS_CHANNELS_A_B_EVENTS", "x, y"),
    ];
    let meant = "[channels.a]\npolicy = 'false'\n[channels.a-b]\npolicy = 'true'\n\
                 presence = true\nhistory = 1\nevents = ['x', 'y']";
    assert_eq!(
        load(declared, &variables, &[]).unwrap().channels,
        load(meant, &[], &[]).unwrap().channels
    );
}

#[test]
fn kubernetes_service_variables_are_ignored_but_similar_mistakes_are_not() {
    for service in ["PROXY", "AUTH", "DATABASE", "CHANNELS", "EVENTS_V2"] {
        for (suffix, value) in [
            ("SERVICE_HOST", "192.0.2.1"),
            ("SERVICE_PORT", "80"),
            ("SERVICE_PORT_HTTP", "80"),
            ("PORT", "tcp://192.0.2.1:80"),
            ("PORT_80_TCP", "tcp://192.0.2.1:80"),
            ("PORT_6309_UDP_PORT", "6309"),
        ] {
            let name = format!("TIDINGS_{service}_{suffix}");
            assert!(
                load("", &[(&name, value)], &[])
                    .unwrap()
                    .configured
                    .is_empty()
            );
        }
    }
    let error = load("", &[("TIDINGS_SERVE_PORT", "80")], &[]).unwrap_err();
    assert!(error.starts_with("unknown variable"), "{error}");
}

#[test]
fn a_signed_url_verifies_with_or_without_the_line_ending_of_its_key() {
    let keys = |ending: &str| {
        let key = format!("{}{ending}", "k".repeat(32));
        let variables = [
            ("TIDINGS_PROXY_GRANT_KEY", &*key),
            ("TIDINGS_PROXY_GRANT_PATH", "/live"),
        ];
        let settings = load("", &variables, &[]).unwrap();
        settings.front.signed_urls().unwrap().unwrap().keys
    };
    let (now, expires) = (
        jiff::Timestamp::UNIX_EPOCH,
        "2030-01-01T00:00:00Z".parse().unwrap(),
    );
    for (ending, is_valid) in [("", true), ("\n", true), (" ", false)] {
        let grant = keys(ending).sign(&holds::Channel::new("prices").unwrap(), expires, None);
        assert_eq!(keys("\n").verify(&grant, [], now).is_ok(), is_valid);
    }
}
