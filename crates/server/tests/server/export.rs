//! `tidings export` returns the files that `tidings import` was given.

use std::fs;
use std::process::Command;

use testkit::process::ServerProcess;

const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");

const FILES: [(&str, &str); 3] = [
    ("a.md", "\u{feff}# A\r\n"),
    ("sub dir/index.md", "---\ntitle: Index\n---\n"),
    ("sub dir/thé [1].md", "no final newline"),
];

#[test]
fn files_imported_in_place_are_exported_unchanged_and_nothing_is_overwritten() {
    let dir = tempfile::tempdir().unwrap();
    let (data, out) = (dir.path().join("data"), dir.path().join("out"));
    let mut server = ServerProcess::start(TIDINGS, &data, &["--dev"]);
    let url = server.url();
    let run = |arguments: &[&str], code: i32, message: &str| {
        let mut command = Command::new(TIDINGS);
        command
            .args(arguments)
            .args(["--url", &url])
            .current_dir(&dir);
        let output = command.output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(code) && stderr.contains(message),
            "{output:?}"
        );
    };
    server.stop();
    fs::create_dir(data.join("sub dir")).unwrap();
    for (name, text) in FILES {
        fs::write(data.join(name), text).unwrap();
    }
    run(&["import", "data", "--yes"], 0, "symbolic link");
    server.restart();

    run(&["export", "out"], 0, "3 exported");
    fs::write(out.join("a.md"), "edited").unwrap();
    run(&["export", "out"], 1, "--update");
    assert_eq!(fs::read_to_string(out.join("a.md")).unwrap(), "edited");
    run(&["export", "out", "--update"], 0, "1 exported, 2 unchanged");
    for (name, text) in FILES {
        assert!(!out.join(name).is_symlink());
        assert_eq!(fs::read_to_string(out.join(name)).unwrap(), text);
    }
    run(&["export", "part", "/sub dir"], 0, "2 exported");
    assert!(dir.path().join("part/index.md").is_file());
    run(&["export", "data/copy"], 2, "data directory");
    assert!(!data.join("copy").exists());
}

#[test]
fn an_invalid_token_is_refused_where_it_would_hide_documents() {
    let dir = tempfile::tempdir().unwrap();
    let run = |arguments: &str| {
        let mut command = Command::new(TIDINGS);
        command
            .args(arguments.split(' '))
            .env("TIDINGS_HOME", dir.path().join("home"))
            .current_dir(&dir)
            .output()
            .unwrap()
    };
    let added = run("token add --data data --read /private/** --publish /** --label old");
    let server = ServerProcess::start(TIDINGS, &dir.path().join("data"), &[]);
    let valid = String::from_utf8(added.stdout).unwrap();
    for url in [server.url(), server.http_url()] {
        for command in [
            "export out",
            "list /",
            "lookup tea",
            "watch / --until-caught-up",
        ] {
            for (token, code) in [(valid.trim(), 0), ("invalid", 4)] {
                let output = run(&format!("{command} --url {url} --token {token}"));
                assert_eq!(
                    output.status.code(),
                    Some(code),
                    "{command} {url}: {output:?}"
                );
            }
        }
    }
}
