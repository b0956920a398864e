//! A temporary Postgres cluster on a loopback port.

use std::fs::{self, File, Permissions};
use std::io;
use std::net::TcpStream;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::LazyLock;

use tempfile::TempDir;
use tools::debian::library_path;
use tools::output;
use tools::skips::declared;

use crate::process::{copy, free_tcp_port, wait_for};

/// Postgres refuses to run as root, so root runs it as `nobody`.
static USER: LazyLock<Option<u32>> = LazyLock::new(|| tools::is_root().then_some(65534));

/// A cluster with `wal_level = logical` that trusts every user. Dropping it removes it.
#[derive(Debug)]
pub struct Cluster {
    directory: TempDir,
    initdb: PathBuf,
    port: u16,
    server: Option<Child>,
    poolers: Vec<Child>,
}

impl Cluster {
    /// Creates and starts a cluster with UTF-8 encoding and the C locale.
    ///
    /// It is a copy of a template that all tests share, since `initdb` takes ten times as long.
    /// Such clusters have the same system identifier, like a primary and its backup.
    pub fn start() -> Self {
        let mut cluster = Self::empty();
        let version = cluster.run("postgres", &["--version"]);
        let name = version.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
        let template = cluster.template(&tools::target_dir().join(name));
        let template = template.expect("create the template of the data directory");
        // Postgres checks the owner and the permissions.
        copy("-Rp", template, cluster.directory.path().join("data"));
        let settings = "wal_level = logical\nfsync = off\nshared_buffers = 16MB\n\
            max_replication_slots = 32\nmax_wal_senders = 32\nmax_slot_wal_keep_size = 10GB\n";
        cluster.write_file("postgresql.conf", settings);
        cluster.restart();
        cluster
    }

    /// Returns the template in `directory`, which one process creates while the others wait.
    fn template(&self, directory: &Path) -> io::Result<PathBuf> {
        fs::create_dir_all(directory)?;
        let lock = File::create(directory.join("lock"))?;
        lock.lock()?;
        let template = directory.join("data");
        if !template.exists() {
            let options = ["-Upostgres", "-Atrust", "-EUTF8", "--locale=C", "-N"];
            output(self.command("initdb").arg("-Dtemplate").args(options))?;
            // The rename keeps an interrupted copy from being taken for the template.
            let partial = directory.join("partial");
            let _ = fs::remove_dir_all(&partial);
            copy("-Rp", self.directory.path().join("template"), &partial);
            fs::rename(partial, &template)?;
        }
        Ok(template)
    }

    /// Starts a standby from a base backup. It receives no later changes.
    pub fn standby(&self) -> Self {
        let mut standby = Self::empty();
        standby.run(
            "pg_basebackup",
            &["-Ddata", "-N", "-cfast", "-d", &self.url()],
        );
        standby.write_file("standby.signal", "");
        standby.restart();
        standby
    }

    fn empty() -> Self {
        let directory = tempfile::tempdir_in("/tmp").expect("create a directory");
        chown(&directory, *USER, *USER).expect("change the directory's owner");
        Self {
            directory,
            initdb: declared("postgres"),
            port: free_tcp_port().port(),
            server: None,
            poolers: Vec::new(),
        }
    }

    /// The superuser's URL for the database `postgres`.
    pub fn url(&self) -> String {
        format!("postgres://postgres@127.0.0.1:{}/postgres", self.port)
    }

    /// The port, which stays the same after a restart.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The directory of the Unix socket.
    pub fn socket_directory(&self) -> &Path {
        self.directory.path()
    }

    /// Runs `sql` in `psql` and returns a line for each row, with `|` between the columns.
    pub fn sql(&self, sql: &str) -> String {
        self.run("psql", &["-AtqX", "-d", &self.url(), "-c", sql])
    }

    /// Writes a private file in the data directory and returns its path.
    pub fn write_file(&self, name: &str, text: &str) -> PathBuf {
        let path = self.directory.path().join("data").join(name);
        fs::write(&path, text).expect("write a file");
        fs::set_permissions(&path, Permissions::from_mode(0o600)).expect("set a file's mode");
        chown(&path, *USER, *USER).expect("change a file's owner");
        path
    }

    /// Shuts the server down cleanly, if it is running.
    pub fn stop(&mut self) {
        self.shut_down("-INT");
    }

    /// Stops the server, starts it and waits until it accepts connections.
    pub fn restart(&mut self) {
        self.stop();
        let log = self.directory.path().join("log");
        let mut command = self.command("postgres");
        command.args(["-Ddata", "-h127.0.0.1", "-p", &self.port.to_string(), "-k"]);
        command.arg(self.directory.path());
        command.stderr(File::create(&log).expect("create the log"));
        let server = self.server.insert(command.spawn().expect("start Postgres"));
        wait_for("Postgres to start", || {
            let log = fs::read_to_string(&log).unwrap_or_default();
            assert!(
                matches!(server.try_wait(), Ok(None)),
                "Postgres exited: {log}"
            );
            log.contains("database system is ready to accept")
        });
    }

    /// Starts PgBouncer with transaction pooling and returns its URL.
    pub fn pooler(&mut self) -> String {
        let address = free_tcp_port();
        let config = format!(
            "[databases]\npostgres = host=127.0.0.1 port={} user=postgres\n[pgbouncer]\n\
             listen_addr = 127.0.0.1\nlisten_port = {}\nunix_socket_dir =\nauth_type = any\n\
             pool_mode = transaction\n",
            self.port,
            address.port()
        );
        let mut command = self.command(declared("pgbouncer"));
        command
            .arg("-q")
            .arg(self.write_file("pgbouncer.ini", &config));
        self.poolers.push(command.spawn().expect("start PgBouncer"));
        wait_for("PgBouncer to start", || TcpStream::connect(address).is_ok());
        format!("postgres://postgres@{address}/postgres")
    }

    /// A command that runs one of the programs of Postgres as the cluster's owner.
    pub fn command(&self, program: impl AsRef<Path>) -> Command {
        let program = self.initdb.with_file_name(program.as_ref());
        let mut command = Command::new(&program);
        command.current_dir(&self.directory).env_clear();
        command.env("LC_ALL", "C").envs(library_path(&program));
        if let Some(user) = *USER {
            command.uid(user).gid(user);
        }
        command
    }

    fn run(&self, program: &str, arguments: &[&str]) -> String {
        output(self.command(program).args(arguments)).unwrap_or_else(|error| panic!("{error}"))
    }

    fn shut_down(&mut self, signal: &str) {
        if let Some(mut server) = self.server.take()
            && matches!(server.try_wait(), Ok(None))
        {
            let _ = Command::new("kill")
                .args([signal, &server.id().to_string()])
                .status();
            let _ = server.wait();
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for pooler in &mut self.poolers {
            let _ = pooler.kill().and_then(|()| pooler.wait());
        }
        self.shut_down("-QUIT");
    }
}
