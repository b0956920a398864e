//! Files, variables and names as people write them, through the binary.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::json;
use testkit::process::ServerProcess;

use crate::token::{printed, said};
use crate::web_callers::{SECRET, in_an_hour, web_token};

const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");

fn run(dir: &Path, arguments: &[&str]) -> Output {
    run_with(dir, arguments, None)
}

fn run_with(dir: &Path, arguments: &[&str], variable: Option<(&str, &str)>) -> Output {
    Command::new(TIDINGS)
        .args(arguments)
        .current_dir(dir)
        .env_clear()
        .env("HOME", dir.join("home"))
        .env("TIDINGS_CONFIG", "")
        .envs(variable)
        .output()
        .unwrap()
}

#[test]
fn a_tilde_is_the_home_directory_unless_an_earlier_start_took_it_literally() {
    let dir = tempfile::tempdir().unwrap();
    let arguments = ["serve", "--print-config", "--data=~/notes"];
    let expanded = format!("data = {:?}", dir.path().join("home/notes"));
    assert!(printed(&run(dir.path(), &arguments)).contains(&expanded));
    fs::create_dir_all(dir.path().join("~/notes")).unwrap();
    let output = run(dir.path(), &arguments);
    assert!(printed(&output).contains("data = \"~/notes\""));
    assert!(
        said(&output).contains("serve.data is used literally"),
        "{output:?}"
    );
}

#[test]
fn errors_after_parsing_name_their_line_too() {
    let dir = tempfile::tempdir().unwrap();
    for (text, expected) in [
        (
            &b"[auth]\n\njwt_public_key = 'missing.pem'"[..],
            "tidings.toml:3: auth.jwt_public_key",
        ),
        (
            b"[auth]\ntokens = 'missing.toml'",
            "tidings.toml:2: the tokens file",
        ),
        (
            b"[serve]\nlog = 'quic=loud'",
            "tidings.toml:2: invalid log filter",
        ),
        (
            b"\n[queries.q]\nsql = 'select 1'",
            "tidings.toml:2: queries.q: no database",
        ),
        (
            b"[channels.a]\npolicy = 'true'\nrecords = ['t']",
            "tidings.toml:3: channels.a.records: no database",
        ),
        (
            b"[serve]\ndata = 'tidings.toml'",
            "tidings.toml:2: serve.data must be a directory",
        ),
        (
            b"[serve]\ndata = 'tidings.toml/a/'\ndev = true",
            "tidings.toml:2: serve.data must be",
        ),
        (b"[serve]\n# caf\xe9", "tidings.toml:2: invalid UTF-8"),
        (b"\xff\xfe#\0", "tidings.toml:1: the file is UTF-16"),
    ] {
        fs::write(dir.path().join("tidings.toml"), text).unwrap();
        let output = run(dir.path(), &["serve", "--check"]);
        assert!(
            said(&output).contains(expected) && !output.status.success(),
            "{output:?}"
        );
    }
}

/// Asserts that the command succeeded with the `expected` warning, or with none if that is empty.
fn assert_warns(output: &Output, expected: &str) {
    let said = said(output);
    assert!(output.status.success(), "{said}");
    assert!(said.contains(expected), "{expected}: {said}");
    assert_eq!(said.contains("warning"), !expected.is_empty(), "{said}");
}

#[test]
fn settings_that_cannot_work_as_meant_pass_with_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let check = |text: &str, variable| {
        fs::write(dir.path().join("tidings.toml"), text).unwrap();
        run_with(dir.path(), &["serve", "--check"], variable)
    };
    for (text, expected) in [
        ("serve.admin = 8080", ":1: serve.http and serve.admin both"),
        (
            "limits.memory_bytes = 512",
            ":1: limits.memory_bytes is only",
        ),
        ("limits.memory_bytes = 0", ""),
        (r#"serve.data = "C:\temp""#, "use single quotes"),
    ] {
        assert_warns(&check(text, None), expected);
    }
    for (name, expected) in [
        ("TIDINGS_HTTP", "did you mean TIDINGS_SERVE_HTTP?"),
        ("TIDINGS_PORT", "did you mean TIDINGS_SERVE_HTTP?"),
        ("TIDINGS_URL", ""),
        ("TIDINGS_TOKEN", ""),
    ] {
        assert_warns(&check("", Some((name, "1"))), expected);
    }
}

#[test]
fn a_slip_that_would_misplace_data_or_weaken_a_check_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let check = |text: &str, variable: Option<&str>| {
        fs::write(dir.path().join("tidings.toml"), text).unwrap();
        let variable = variable.map(|name| (name, "a"));
        run_with(dir.path(), &["serve", "--check"], variable)
    };
    for (text, variable, expected) in [
        ("serve.data = '$HOME/a'", None, "set TIDINGS_SERVE_DATA"),
        ("proxy.grip_key = 'file:absent'", None, "cannot read its"),
        ("", Some("TIDINGS_DATA"), "mean TIDINGS_SERVE_DATA?"),
        ("", Some("TIDINGS_ISSUER"), "mean TIDINGS_AUTH_ISSUER?"),
    ] {
        let output = check(text, variable);
        assert!(
            said(&output).contains(expected) && !output.status.success(),
            "{output:?}"
        );
    }
    assert_warns(&check("serve.data = './$HOME'", Some("TIDINGS_DATA")), "");
}

#[test]
fn a_pattern_that_misses_its_channel_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir_all(dir.path().join("tidings-data/.tidings")).unwrap();
    fs::create_dir_all(dir.path().join("tidings-data/holds")).unwrap();
    fs::write(
        dir.path().join("tidings.toml"),
        "channels.room.policy = 'true'\npusher.shop = { id = 1, key = 'key', secret = 'secret' }",
    )
    .unwrap();
    let add = |pattern| run(dir.path(), &["token", "add", "--publish", pattern]);
    for (pattern, expected) in [
        ("/.channels/rooom", "declared: room"),
        ("/.channels/room?id=1", "a topic; use `/.channels/room`"),
        ("/.channels/room/1", "a topic; use `/.channels/room`"),
        ("/channels/room", "use `/.channels/room`"),
        ("/room", "use `/.channels/room`"),
        ("/events/acme/**", "use `/.events/acme/**`"),
        ("/.pusher/shoop", "no Pusher application; configured: shop"),
        ("/.pusher/shop/orders", "not a channel; use `/.pusher/shop`"),
        ("/pusher/shop", "use `/.pusher/shop`"),
        ("/.pusher/shop", ""),
        ("/.pusher/shop/", ""),
        ("/.pusher/*", ""),
        ("/pusher/notes/**", ""),
        ("/.channels/room", ""),
        ("/.channels/r??m/", ""),
        ("/.channels/*", ""),
        ("/channels/news/**", ""),
        ("/events/*.md", ""),
        ("/holds/**", ""),
    ] {
        assert_warns(&add(pattern), expected);
    }
    for (pattern, fix) in [("room", "`/.channels/room`"), ("notes", "`/notes`")] {
        let output = add(pattern);
        assert!(said(&output).contains(fix), "{output:?}");
        assert_eq!(output.status.code(), Some(2));
    }
}

#[test]
fn a_token_is_added_to_a_blank_or_windows_tokens_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("tokens.toml");
    for text in ["", "\u{feff}", "# ours\r\n", "\u{feff}[tokens]\r\n"] {
        fs::write(&path, text).unwrap();
        run(
            dir.path(),
            &["token", "add", "--tokens=tokens.toml", "--publish=/**"],
        );
        let listed = run(dir.path(), &["token", "list", "--tokens=tokens.toml"]);
        assert!(
            printed(&listed).contains("publish /**"),
            "{text:?}: {listed:?}"
        );
        assert_eq!(
            fs::read_to_string(&path).unwrap().contains("# ours"),
            text.contains("# ours")
        );
    }
}

#[test]
fn a_jwt_verifies_with_or_without_the_line_ending_of_its_secret() {
    let dir = tempfile::tempdir().unwrap();
    let server = crate::web_callers::start(&dir, &format!("auth.jwt_secret = \"{SECRET}\\n\""));
    for (ending, status) in [("", 200), ("\n", 200), (" ", 401)] {
        let token = web_token(
            &format!("{SECRET}{ending}"),
            &json!({ "exp": in_an_hour() }),
        );
        assert_eq!(
            server.web("GET", "/v1/whoami", &token, "").unwrap().0,
            status
        );
    }
}

#[test]
fn a_direction_override_in_a_name_is_escaped_in_output_and_errors() {
    let dir = tempfile::tempdir().unwrap();
    let server = ServerProcess::start(TIDINGS, &dir.path().join("data"), &["--dev"]);
    fs::write(dir.path().join("a.md"), "text").unwrap();
    let mut outputs = Vec::new();
    for line in [
        "publish /\u{202e}.md a.md",
        "list",
        "list --json",
        "fetch /\u{202e}2.md",
    ] {
        let line = format!("{line} --url {}", server.url());
        let output = run(dir.path(), &line.split(' ').collect::<Vec<_>>());
        outputs.push(printed(&output) + &said(&output));
    }
    for output in outputs {
        assert!(
            output.contains("202e") && !output.contains('\u{202e}'),
            "{output}"
        );
    }
}

#[test]
fn bash_completes_commands_and_flags() {
    let script = r#"eval "$("$0" completions bash)"
        for line in "tidings look" "tidings events read --back"; do
            COMP_WORDS=($line); COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
            _tidings tidings "${COMP_WORDS[COMP_CWORD]}" "${COMP_WORDS[COMP_CWORD-1]}"
            echo "${COMPREPLY[@]}"
        done"#;
    let output = Command::new("bash")
        .args(["-c", script, TIDINGS])
        .output()
        .unwrap();
    assert_eq!(printed(&output), "lookup\n--backwards\n", "{output:?}");
}
