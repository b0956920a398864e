//! Imports during which the command is interrupted or the server is killed.

use std::fs;
use std::io::Read;
use std::process::Child;

use super::{Server, code, signal, stderr};

/// Writes `count` notes below `folder`. Their paths are so long that about 100 lines of output fill
/// a pipe, so an import cannot finish until the test reads them.
fn write_notes(server: &Server, folder: &str, count: usize) {
    let name = "x".repeat(200);
    let dir = server.path(&format!("{folder}/{name}/{name}/{name}"));
    fs::create_dir_all(&dir).unwrap();
    for number in 0..count {
        fs::write(dir.join(format!("{number}.md")), "tea").unwrap();
    }
}

/// Starts an import, and waits for the outcome of its first file.
fn start_import(server: &Server, folder: &str) -> Child {
    let mut import = server
        .command(&["import", folder, "--yes", "--json"])
        .spawn()
        .unwrap();
    import
        .stdout
        .as_mut()
        .unwrap()
        .read_exact(&mut [0])
        .unwrap();
    import
}

#[test]
fn an_interrupted_import_prints_its_totals_and_a_second_run_finishes_it() {
    for (folder, count, is_in_place) in [("wiki", 800, false), ("data/wiki", 200, true)] {
        let mut server = Server::start();
        if is_in_place {
            server.process.stop();
        }
        write_notes(&server, folder, count);
        let import = start_import(&server, folder);
        signal(&import, "-INT");
        let first = import.wait_with_output().unwrap();
        let imported = first.stdout.iter().filter(|byte| **byte == b'\n').count();
        let report = stderr(&first);
        assert_eq!(code(&first), 1, "{report}");
        assert!((1..count).contains(&imported), "{report}");
        assert!(
            report.contains(&format!(": {imported} imported, 0 unchanged")),
            "{report}"
        );
        assert!(report.contains("run the same command again"), "{report}");

        let second = server.run(&["import", folder, "--yes"]);
        assert_eq!(code(&second), 0, "{}", stderr(&second));
        assert!(!stderr(&second).contains(": 0 imported"));
    }
}

#[test]
fn an_import_continues_in_batches_after_a_server_crash_and_counts_every_file() {
    const COUNT: usize = 1500;
    let mut server = Server::start();
    write_notes(&server, "wiki", COUNT);
    let import = start_import(&server, "wiki");
    server.process.kill();
    // What a crash leaves of a write before its journal record, however the kill was timed.
    for name in ["a.md", "b.md"] {
        let versions = server.path("data/versions").join(name);
        fs::create_dir_all(&versions).unwrap();
        fs::write(versions.join("v1"), "---\nversion: 1\n").unwrap();
    }
    server.process.restart();
    let report = stderr(&import.wait_with_output().unwrap());
    assert!(
        report.contains(&format!("{COUNT} imported, 0 unchanged, 0 refused")),
        "{report}"
    );

    // At most eight batches were in flight, and only their files are sent one by one.
    let (_, metrics) = server.process.admin_get("/metrics").unwrap();
    let publishes: usize = metrics
        .lines()
        .filter(|line| line.starts_with("tidings_mark_requests_total") && line.contains("PUBLISH"))
        .map(|line| line.rsplit(' ').next().unwrap().parse::<usize>().unwrap())
        .sum();
    assert!((1..700).contains(&publishes), "{publishes}");

    let log = server.process.log();
    assert_eq!(log.matches("quarantined").count(), 1, "{log}");
    assert!(log.contains("never acknowledged"), "{log}");
    assert!(server.path("data/versions/b.md/.v1.aside").exists());
}
