//! A working directory with a configuration and a SQLite database.

use std::fs::{self, File};
use std::process::{Child, Command};

use tempfile::TempDir;
use testkit::process::{ServerProcess, wait_for};

const TIDINGS: &str = env!("CARGO_BIN_EXE_tidings");
pub(crate) const CONFIG: &str = include_str!("../../../testdata/queries/tidings.toml");
pub(crate) const SCHEMA: &str = include_str!("../../../testdata/queries/schema.sql");
pub(crate) const ANY_PORTS: &str = "--http 127.0.0.1:0 --mark 127.0.0.1:0 --admin 127.0.0.1:0";

pub(crate) struct Project {
    dir: TempDir,
    /// `TIDINGS_DATABASE_URL`.
    pub(crate) database: String,
    /// `TIDINGS_URL`.
    pub(crate) url: String,
}

/// A command in the background. Killed when dropped.
pub(crate) struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl Project {
    pub(crate) fn empty() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let database = format!("sqlite://{}/app.db", dir.path().display());
        Self {
            dir,
            database,
            url: String::new(),
        }
    }

    pub(crate) fn new() -> Self {
        let project = Self::empty();
        project.write("tidings.toml", CONFIG);
        project.sql(SCHEMA);
        project
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        fs::write(self.dir.path().join(name), text).unwrap();
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.dir.path().join(name)).unwrap()
    }

    pub(crate) fn sql(&self, script: &str) -> String {
        self.write("script.sql", script);
        self.ok("sql --create --file script.sql")
    }

    pub(crate) fn serve(&mut self, flags: &[&str]) -> ServerProcess {
        let config = self.dir.path().join("tidings.toml");
        let files = [
            "--config",
            config.to_str().unwrap(),
            "--database",
            &self.database,
        ];
        let data = self.dir.path().join("tidings-data");
        let server = ServerProcess::start(TIDINGS, &data, &[&files, flags].concat());
        self.url = server.http_url();
        server
    }

    /// Runs `tidings` with shell `arguments`, checks the exit code, and returns stdout and stderr.
    #[track_caller]
    pub(crate) fn exits(&self, code: i32, arguments: &str) -> [String; 2] {
        let output = self.command(arguments).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{arguments}: {output:?}");
        [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap())
    }

    #[track_caller]
    pub(crate) fn ok(&self, arguments: &str) -> String {
        let [stdout, _] = self.exits(0, arguments);
        stdout
    }

    /// Starts a command that writes to the files `stdout` and `stderr`.
    pub(crate) fn spawn(&self, arguments: &str) -> Running {
        let [stdout, stderr] =
            ["stdout", "stderr"].map(|name| File::create(self.dir.path().join(name)).unwrap());
        Running(
            self.command(arguments)
                .stdout(stdout)
                .stderr(stderr)
                .spawn()
                .unwrap(),
        )
    }

    pub(crate) fn wait_for(&self, file: &str, text: &str) {
        wait_for(text, || self.read(file).contains(text));
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new("/bin/sh");
        command
            .args(["-c", &format!("exec \"$0\" {arguments}"), TIDINGS])
            .current_dir(self.dir.path())
            .env_clear()
            .env("TIDINGS_DATABASE_URL", &self.database)
            .env("TIDINGS_URL", &self.url);
        command
    }
}

#[track_caller]
pub(crate) fn assert_contains(text: &str, expected: &str) {
    assert!(text.contains(expected), "no {expected:?} in:\n{text}");
}
