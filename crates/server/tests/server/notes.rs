//! A folder of notes through the built binary: importing, mirroring and searching it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command};
use std::thread;

use serde_json::Value;
use tempfile::TempDir;
use testkit::process::{ServerProcess, ask, wait_for};
use testkit::server_log::COPIED_DIRECTORY;

use crate::token::{printed, token};

const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");

/// A server, and a working directory with the folder `notes`.
struct Setup {
    server: ServerProcess,
    dir: TempDir,
}

/// A running `tidings import --watch`.
struct Mirror {
    child: Child,
    log: PathBuf,
}

impl Setup {
    fn new(data: &str, files: &[(&str, &str)]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let file = dir.path().join("notes").join(name);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, text).unwrap();
        }
        let server = ServerProcess::start(TIDINGS, &dir.path().join(data), &["--dev"]);
        Self { server, dir }
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(TIDINGS);
        command
            .args(arguments.split(' '))
            .env_clear()
            .env("TIDINGS_URL", self.server.url())
            .current_dir(&self.dir);
        command
    }

    /// Runs a command, checks its exit code, and returns stdout followed by stderr.
    fn run(&self, arguments: &str, code: i32) -> String {
        let output = self.command(arguments).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{arguments}: {output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    fn shell(&self, script: &str) -> String {
        let mut command = Command::new("sh");
        let output = command
            .args(["-ec", script])
            .current_dir(&self.dir)
            .output()
            .unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn web(&self, method: &str, path: &str, body: &str) -> String {
        let (status, text) = self.server.web(method, path, "", body).unwrap();
        assert!(status < 300, "{path}: {text}");
        text
    }

    fn mirror(&self, arguments: &str) -> Mirror {
        let (file, log) = tempfile::NamedTempFile::new_in(&self.dir)
            .unwrap()
            .keep()
            .unwrap();
        let mut command = self.command(&format!("import --watch {arguments}"));
        command.stdout(File::try_clone(&file).unwrap()).stderr(file);
        let child = command.spawn().unwrap();
        let mirror = Mirror { child, log };
        mirror.expect("tidings: watching");
        mirror
    }

    /// Waits until the live documents and their titles are `expected`, as in `/a.md=Title`.
    fn expect(&self, expected: &str) {
        wait_for(expected, || {
            let (status, text) = self.server.web("GET", "/v1/lookup", "", "").unwrap();
            let page: Value = serde_json::from_str(&text).unwrap();
            let rows = page["matches"].as_array().into_iter().flatten();
            let titles: BTreeMap<_, _> = rows
                .map(|row| {
                    (
                        row["path"].as_str().unwrap(),
                        row["title"].as_str().unwrap(),
                    )
                })
                .collect();
            let found = titles.iter().map(|(path, title)| format!("{path}={title}"));
            status == 200 && Vec::from_iter(found).join(" ") == expected
        });
    }
}

impl Mirror {
    fn output(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }

    fn expect(&self, text: &str) {
        wait_for(text, || self.output().contains(text));
    }
}

impl Drop for Mirror {
    fn drop(&mut self) {
        _ = self.child.kill();
        _ = self.child.wait();
        if thread::panicking() {
            eprintln!("{}", self.output());
        }
    }
}

fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in {text}");
    }
}

#[test]
fn imported_notes_are_found_by_front_matter_and_headings() {
    let yaml = "---\r\ntitle: Rye loaf\r\ntags:\r\n- Gebäck\r\n---\r\nKnead.";
    let files = [
        ("yaml.md", yaml),
        ("toml.MD", "+++\ntitle = 'Bagel'\ntags = ['geback']\n+++\n"),
        ("setext.markdown", "Pa\u{302}te brisée\n==\n"),
        ("rice.md", "# 白米"),
        ("blank.md", ""),
        ("a.mov", "x"),
        ("b.MOV", "x"),
    ];
    let setup = Setup::new("data", &files);
    let output = setup.run("import notes", 0);
    let summary = "skipped 2 files that are not Markdown, image or PDF (2 .mov)";
    assert_contains(&output, &["4 imported", "/blank.md: skipped", summary]);
    assert_eq!(setup.run("fetch /yaml.md", 0), yaml);
    for (query, expected) in [
        ("RYE", "/yaml.md\t0.50\tRye loaf\tGebäck\n"),
        ("bagel", "/toml.md\t0.50\tBagel\tgeback\n"),
        ("pâte", "/setext.md\t0.50\tPa\u{302}te brisée\t\n"),
        ("米", "/rice.md\t0.50\t白米\t\n"),
    ] {
        assert_eq!(setup.run(&format!("lookup {query}"), 0), expected);
    }
    for (limit, complete) in [(1, false), (2, true)] {
        for url in [setup.server.url(), setup.server.http_url()] {
            let output = setup.run(
                &format!("lookup --tag GEBÄCK --limit {limit} --url {url}"),
                0,
            );
            assert_eq!(output.contains("cut off"), !complete, "{output}");
        }
        let page = setup.web("GET", &format!("/v1/lookup?tag=geback&limit={limit}"), "");
        assert_contains(&page, &[&format!("\"complete\":{complete}")]);
    }
    fs::write(setup.dir.path().join("latin"), b"\n\nna\xefve").unwrap();
    assert_contains(&setup.run("publish /l.md latin", 1), &["line 3", "iconv"]);
}

#[test]
fn notes_in_a_data_directory_are_explained_and_every_skipped_one_is_named() {
    let files = [("a.md", "# A"), ("versions/b.md", "b"), ("c.txt", "c")];
    let mut setup = Setup::new("notes", &files);
    setup.server.expect_warnings(&["are not imported"]);
    assert_contains(
        &setup.server.log(),
        &["not imported", "count=2", "`tidings import DIR /`"],
    );
    assert_contains(&setup.run("list /", 0), &["`tidings import DIR /`"]);
    assert_contains(&setup.run("import --watch notes", 2), &["--data"]);
    setup.server.stop();

    let other = Setup::new("data", &[]);
    let copy = format!("import notes /n --url {}", other.server.url());
    assert_contains(
        &setup.run(&copy, 1),
        &["versions/b.md", "rename", "1 file was not"],
    );
    other.expect("/n/a.md=A");
    assert!(!setup.dir.path().join("notes/a.md").is_symlink());

    setup.shell("ln -s c.txt notes/link.md");
    let output = setup.run("import notes --yes", 0);
    assert_contains(
        &output,
        &["1 imported", "versions/b.md", "link.md", "(1 .txt)"],
    );
    assert_contains(&output, &["0 refused, 2 skipped"]);
    assert!(!output.contains("a.md"), "{output}");
}

#[test]
fn a_mirror_follows_the_folder_over_mark() {
    follow_saves_renames_deletions_and_a_server_restart(ServerProcess::url);
}

#[test]
fn a_mirror_follows_the_folder_over_http() {
    follow_saves_renames_deletions_and_a_server_restart(ServerProcess::http_url);
}

fn follow_saves_renames_deletions_and_a_server_restart(url: fn(&ServerProcess) -> String) {
    let mut setup = Setup::new(
        "data",
        &[("a.md", "# A"), ("d/b.md", "# B"), ("p.png", "x")],
    );
    let snapshot = "ls -AlRi notes";
    let before = setup.shell(snapshot);
    let mirror = setup.mirror(&format!("notes /n --url {}", url(&setup.server)));
    setup.expect("/n/a.md=A /n/d/b.md=B");
    assert_eq!(setup.shell(snapshot), before);
    for (script, expected) in [
        (
            "echo '# A2' > a.md.tmp; mv a.md.tmp a.md",
            "/n/a.md=A2 /n/d/b.md=B",
        ),
        ("mv d e; mv a.md c.markdown", "/n/c.md=A2 /n/e/b.md=B"),
        ("echo '# B2' > e/b.md; : > c.markdown", "/n/e/b.md=B2"),
        ("mv e d; echo '# A' > a.md", "/n/a.md=A /n/d/b.md=B2"),
    ] {
        setup.shell(&format!("cd notes; {script}"));
        setup.expect(expected);
    }
    mirror.expect("archived\t/n/e/b.md\n");
    setup.server.stop();
    setup.shell("rm -r notes/d; echo '# A3' > notes/a.md");
    setup.server.restart();
    setup.expect("/n/a.md=A3");
    setup.shell("rm notes/a.md");
    setup.expect("");
}

#[test]
fn a_restarted_mirror_catches_up_and_changes_only_its_own_documents() {
    let names = [
        "appended.md",
        "edited.md",
        "gone.md",
        "kept.md",
        "mounted.md",
        "taken.md",
    ];
    let setup = Setup::new("data", &names.map(|name| (name, "# Old")));
    for (name, text) in [("foreign", "# F"), ("gone", "# Old"), ("taken", "# T")] {
        setup.web("PUT", &format!("/v1/documents/{name}.md"), text);
    }
    setup.shell("mkdir more; echo '# M' > more/m.md");
    drop(setup.mirror("more"));
    setup
        .mirror("notes")
        .expect("/taken.md: the document is different");

    setup.web("POST", "/v1/documents/appended.md?append", "more");
    // The marker of a file that was on a more deeply mounted file system.
    let document: Value = serde_json::from_str(&setup.run("fetch /mounted.md --json", 0)).unwrap();
    let marker = document["metadata"]["import-source"].as_str().unwrap();
    setup.run(
        &format!("publish /mounted.md notes/mounted.md --meta import-source={marker}9"),
        0,
    );
    setup.shell("cd notes; rm appended.md gone.md mounted.md taken.md; echo '# New' > edited.md");
    let mirror = setup.mirror("notes");
    mirror.expect("/appended.md: not archived");
    mirror.expect("/mounted.md: not archived");
    let others = "/kept.md=Old /m.md=M /mounted.md=Old /taken.md=T";
    setup.expect(&format!(
        "/appended.md=Old /edited.md=New /foreign.md=F {others}"
    ));
    assert_eq!(setup.run("versions /kept.md", 0).lines().count(), 1);
    drop(mirror);

    setup.shell("echo '# Mine' > notes/foreign.md");
    let _mirror = setup.mirror("notes --update");
    setup.expect(&format!(
        "/appended.md=Old /edited.md=New /foreign.md=Mine {others}"
    ));
}

#[test]
fn a_folder_that_disappears_keeps_its_documents_and_is_watched_when_it_returns() {
    let setup = Setup::new("data", &[("a.md", "# A"), ("b.md", "# B")]);
    let mirror = setup.mirror("notes --source vault");
    setup.shell("mv notes away");
    mirror.expect("No such file");
    setup.shell("mkdir notes");
    mirror.expect("may be unmounted");
    setup.expect("/a.md=A /b.md=B");
    setup.shell("echo '# A2' > away/a.md; rmdir notes; mv away notes");
    setup.expect("/a.md=A2 /b.md=B");
    assert!(!mirror.output().contains("archived\t"));
    drop(mirror);

    setup.shell("mv notes moved; rm moved/b.md");
    let _mirror = setup.mirror("moved --source vault");
    setup.expect("/a.md=A2");
}

#[test]
fn documents_without_a_file_are_reported_and_can_be_adopted() {
    let files = [("a.md", "# A"), ("c.markdown", "# C"), ("d/b.md", "# B")];
    let setup = Setup::new("data", &files);
    setup.web("PUT", "/v1/documents/outside.md", "# O");
    drop(setup.mirror("notes /m"));
    assert!(!setup.run("import notes /m", 0).contains("warning"));
    setup.shell("mv notes moved; rm -r moved/d");
    let warning = "1 document below /m has no file in the folder: /m/d/b.md\n";
    assert_contains(
        &setup.run("import moved /m", 0),
        &[warning, "tidings archive"],
    );

    setup.shell("echo '# A2' > moved/a.md");
    setup
        .mirror("moved /m")
        .expect("version 1; --update replaces it, and --source");
    let mirror = setup.mirror("moved /m --update");
    mirror.expect(warning);
    setup.expect("/m/a.md=A2 /m/c.md=C /m/d/b.md=B /outside.md=O");
    let (file, body) = ("moved/d/b.md", setup.run("fetch /m/d/b.md", 0));
    setup.shell(&format!("mkdir moved/d; printf '{body}' > {file}"));
    wait_for("adoption", || {
        setup.run("versions /m/d/b.md", 0).lines().count() == 2
    });
    setup.shell("rm moved/d/b.md");
    setup.expect("/m/a.md=A2 /m/c.md=C /outside.md=O");
    assert_eq!(mirror.output().matches("no file").count(), 1);
}

#[test]
fn every_kind_of_import_warns_of_invalid_front_matter() {
    let note = "---\ntags: [work]\ntitle: Meeting: budget\n---\n# Heading";
    let mut setup = Setup::new("data", &[("a.md", note)]);
    let warning = "a.md: invalid front matter on line 3";
    let imported = setup.run("import notes --include-drafts", 0);
    assert_contains(&imported, &[warning, "1 imported"]);
    setup.mirror("notes /m --include-drafts").expect(warning);
    setup.expect("/a.md=Heading /m/a.md=Heading");
    setup.server.stop();
    setup.shell("cp notes/a.md data/extra.md");
    let imported = setup.run("import data --yes --include-drafts", 0);
    assert_contains(&imported, &[warning, "1 imported"]);
}

#[test]
fn tags_are_found_as_users_write_them() {
    let files = [
        ("a.md", "---\ntags: ['#hash', two words]\n---\n# Green"),
        (
            "b.md",
            "---\ntags: [hash]\naliases: [other]\n---\n# Tea for two\n#inline",
        ),
    ];
    let setup = Setup::new("data", &files);
    setup.run("import notes", 0);
    setup.run("publish /c.md notes/b.md --title C --tag #literal", 0);
    for (query, expected) in [
        ("#hash", "/a.md /b.md /c.md"),
        ("--tag #HASH", "/a.md /b.md /c.md"),
        ("#literal", "/c.md"),
        ("--tag hash,#literal,", "/c.md"),
        ("green tea", "/a.md /b.md"),
        ("Two words", "/a.md /b.md"),
        ("two words --limit 1", "/a.md"),
        ("#inline", "/b.md /c.md"),
        ("words ## other", ""),
    ] {
        for url in [setup.server.url(), setup.server.http_url()] {
            let output = setup.run(&format!("lookup {query} --url {url}"), 0);
            let rows = output.lines().filter_map(|line| line.split_once('\t'));
            let mut paths = Vec::from_iter(rows.map(|(path, _)| path));
            paths.sort_unstable();
            assert_eq!(paths.join(" "), expected, "{query} {url}");
        }
    }
    assert_contains(&setup.run("lookup --type a,b", 2), &["comma"]);
}

#[test]
fn an_invalid_token_is_rejected_over_http_and_over_mark() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let secret = printed(&token(
        &data,
        &["add", "--publish", "/**", "--read", "/*.md"],
    ));
    let server = ServerProcess::start(TIDINGS, &data, &[]);
    let (setup, secret) = (Setup { server, dir }, secret.trim());
    setup.shell("echo '# A' > a.md");
    setup.run(
        &format!("publish /a.md a.md --insecure --token {secret}"),
        0,
    );
    for command in ["lookup --insecure", "export out --insecure"] {
        let wrong = format!("{command} --token wrong");
        assert_contains(&setup.run(&wrong, 4), &["unauthorized"]);
        setup.run(&format!("{wrong} --url {}", setup.server.http_url()), 4);
        for quiet in [command, &format!("{command} --token {secret}")] {
            assert!(!setup.run(quiet, 0).contains("unauthorized"));
        }
    }
}

#[test]
fn an_export_skips_a_document_that_is_archived_after_the_listing() {
    let setup = Setup::new("data", &[("a.md", "# A"), ("b.md", "# B")]);
    setup.run("import notes", 0);
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, server) = (proxy.local_addr().unwrap(), setup.server.http());
    let forward = move |mut client: TcpStream| -> io::Result<()> {
        let mut upstream = TcpStream::connect(server)?;
        let (mut from, mut to) = (upstream.try_clone()?, client.try_clone()?);
        thread::spawn(move || io::copy(&mut from, &mut to));
        let mut buffer = [0; 4096];
        while let len @ 1.. = client.read(&mut buffer)? {
            if buffer[..len].starts_with(b"GET /v1/documents/a.md") {
                ask(server, "DELETE", "/v1/documents/a.md", "", "")?;
            }
            upstream.write_all(&buffer[..len])?;
        }
        Ok(())
    };
    thread::spawn(move || {
        for client in proxy.incoming().flatten() {
            thread::spawn(move || forward(client));
        }
    });
    let output = setup.run(&format!("export out --url http://{address}"), 0);
    assert_contains(&output, &["1 exported, 0 unchanged, 0 refused"]);
    assert_eq!(setup.shell("ls out"), "b.md\n");
}

#[test]
fn errors_name_the_requested_path_and_a_remedy() {
    let setup = Setup::new("data", &[("d.md/a.md", "# A")]);
    setup.web("PUT", "/v1/documents/d.md", "# D");
    setup.run("archive /d.md", 0);
    let remedy = "rename the file or its directory";
    for url in [setup.server.url(), setup.server.http_url()] {
        assert_contains(
            &setup.run(&format!("import notes --url {url}"), 1),
            &[remedy],
        );
        setup.mirror(&format!("notes --url {url}")).expect(remedy);
        for path in ["/q/a", "/q/index.md"] {
            let output = setup.run(&format!("fetch {path} --url {url}"), 1);
            assert_contains(&output, &[&format!("not-found: {path} not found")]);
        }
    }
}

#[test]
fn a_restored_backup_replays_idempotency_keys() {
    let mut setup = Setup::new("data", &[]);
    setup.web("PUT", "/v1/documents/log.md", "start");
    let append = |server: &ServerProcess, key: &str| {
        let (path, header) = (
            "/v1/documents/log.md?append",
            format!("Idempotency-Key: {key}\r\n"),
        );
        ask(server.http(), "POST", path, &header, key).unwrap()
    };
    let first = append(&setup.server, "one");
    setup.server.expect_warnings(COPIED_DIRECTORY);
    for _ in 0..2 {
        setup.server.stop();
        setup.shell("cp -RP data copy; rm -r data; mv copy data");
        setup.server.restart();
        assert_eq!(append(&setup.server, "one"), first);
        append(&setup.server, "two");
    }
    assert_eq!(setup.run("fetch /log.md", 0), "start\none\ntwo");
}
