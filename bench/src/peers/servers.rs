//! Starting peers on loopback, each set up for many followers of one name.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use testkit::process::free_tcp_port;

use super::install;
use crate::crowd::following::greet;
use crate::origin;
use crate::push::Subject;
use crate::pusher::protocol::{APP_ID, APP_KEY, APP_SECRET};
use crate::tongue::Tongue;

/// How long a server may take until it takes connections.
const PATIENCE: Duration = Duration::from_secs(90);
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// A server that runs; its processes end with it.
#[derive(Debug)]
pub(crate) struct Running {
    processes: Vec<Child>,
    address: SocketAddr,
    door: SocketAddr,
}

impl Running {
    pub(crate) fn start(
        mut commands: Vec<Command>,
        log: &Path,
        address: SocketAddr,
        door: SocketAddr,
    ) -> anyhow::Result<Self> {
        let mut running = Self {
            processes: Vec::new(),
            address,
            door,
        };
        for command in &mut commands {
            let log = fs::File::options().create(true).append(true).open(log)?;
            command
                .stdin(Stdio::null())
                .stdout(log.try_clone()?)
                .stderr(log);
            let name = command.get_program().to_string_lossy().into_owned();
            running.processes.push(command.spawn().context(name)?);
        }
        for address in [address, door] {
            let deadline = Instant::now() + PATIENCE;
            while TcpStream::connect(address).is_err() {
                let told = fs::read_to_string(log).unwrap_or_default();
                let last = told.lines().last().unwrap_or_default();
                ensure!(Instant::now() < deadline, "it does not listen: {last}");
                std::thread::sleep(LOOK_AGAIN);
            }
        }
        Ok(running)
    }

    /// Where it takes connections.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Its processes and their descendants.
    pub(crate) fn pids(&self) -> anyhow::Result<Vec<u32>> {
        with_children(self.processes.iter().map(Child::id).collect())
    }

    pub(crate) fn subject(&self, tongue: Tongue) -> anyhow::Result<Subject> {
        Ok(Subject {
            pids: self.pids()?,
            address: self.address,
            other_nodes: Vec::new(),
            door: self.door,
            tongue,
            certificate: None,
        })
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // Asked to leave, it takes the processes with it that it began itself.
            let pid = process.id().to_string();
            let _gone_already = Command::new("kill").arg(pid).status();
            let deadline = Instant::now() + PATIENCE;
            while matches!(process.try_wait(), Ok(None)) && Instant::now() < deadline {
                std::thread::sleep(LOOK_AGAIN);
            }
            let _gone_already = process.kill();
            let _status = process.wait();
        }
    }
}

/// `pids` and all processes that they began.
pub(crate) fn with_children(mut pids: Vec<u32>) -> anyhow::Result<Vec<u32>> {
    let mut parents = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let entry = entry?;
        let Some(pid) = entry
            .file_name()
            .to_str()
            .and_then(|name| name.parse::<u32>().ok())
        else {
            continue;
        };
        let stat = fs::read_to_string(entry.path().join("stat")).unwrap_or_default();
        let parent = stat
            .rsplit_once(") ")
            .and_then(|(_, fields)| fields.split(' ').nth(1));
        parents.extend(
            parent
                .and_then(|parent| parent.parse::<u32>().ok())
                .map(|it| (pid, it)),
        );
    }
    let mut place = 0;
    while let Some(own) = pids.get(place).copied() {
        pids.extend(
            parents
                .iter()
                .filter(|(_, it)| *it == own)
                .map(|(pid, _)| *pid),
        );
        place += 1;
    }
    Ok(pids)
}

pub(crate) fn centrifugo(programs: &Path, scratch: &Path) -> anyhow::Result<Running> {
    centrifugo_node(programs, scratch, None)
}

/// Centrifugo, with the server at `nats` as its broker if there is one.
pub(crate) fn centrifugo_node(
    programs: &Path,
    scratch: &Path,
    nats: Option<SocketAddr>,
) -> anyhow::Result<Running> {
    let broker = nats.map_or_else(String::new, |nats| {
        format!(r#""broker":{{"enabled":true,"type":"nats","nats":{{"url":"nats://{nats}"}}}},"#)
    });
    let package = "github.com/centrifugal/centrifugo/v6@v6.9.1";
    let program = install::go(programs, package, "centrifugo", &[])?;
    let address = free_tcp_port();
    let config = scratch.join("centrifugo.json");
    let port = address.port();
    // Pings further apart than a run is long, since the followers don't answer them.
    let settings = format!(
        r#"{{"http_server":{{"address":"127.0.0.1","port":{port}}},
            "http_api":{{"key":"bench"}},
            "usage_stats":{{"disabled":true}},{broker}
            "uni_sse":{{"enabled":true}},
            "client":{{"insecure":true,"ping_interval":"600s","pong_timeout":"300s",
                "allowed_origins":["*"]}},
            "log":{{"level":"error"}}}}"#
    );
    fs::write(&config, settings)?;
    let mut command = Command::new(program);
    command.arg("--config").arg(config);
    Running::start(
        vec![command],
        &scratch.join("centrifugo.log"),
        address,
        address,
    )
}

pub(crate) fn sockudo(programs: &Path, scratch: &Path) -> anyhow::Result<Running> {
    let program = install::sockudo(programs)?;
    let address = free_tcp_port();
    let config = scratch.join("sockudo.toml");
    // The default policy has no limits.
    let application = format!(
        "[[app_manager.array.apps]]\nid = {APP_ID:?}\nkey = {APP_KEY:?}\n\
         secret = {APP_SECRET:?}\nenabled = true\npolicy = {{}}\n"
    );
    fs::write(&config, application)?;
    let mut command = Command::new(program);
    command.arg("--config").arg(config).current_dir(scratch);
    // Not in the file: Sockudo ignores one that it cannot parse, and then listens on 0.0.0.0.
    command.env_clear().envs([
        ("HOST", "127.0.0.1"),
        ("PORT", &address.port().to_string()),
        ("METRICS_HOST", "127.0.0.1"),
        ("METRICS_PORT", &free_tcp_port().port().to_string()),
        ("ADAPTER_DRIVER", "local"),
        // The default is Redis.
        ("QUEUE_DRIVER", "memory"),
        ("RATE_LIMITER_ENABLED", "false"),
        ("SOCKUDO_OTEL_ENABLED", "false"),
        ("DEBUG_MODE", "false"),
        ("RUST_LOG", "warn"),
    ]);
    let log = scratch.join("sockudo.log");
    Running::start(vec![command], &log, address, address)
}

pub(crate) fn nats(_programs: &Path, scratch: &Path) -> anyhow::Result<Running> {
    let program = tools::catalog::find("nats").map_err(anyhow::Error::msg)?;
    let address = free_tcp_port();
    let mut command = Command::new(program);
    command.args(["-a", "127.0.0.1", "-p", &address.port().to_string()]);
    Running::start(vec![command], &scratch.join("nats.log"), address, address)
}

pub(crate) fn durable(programs: &Path, scratch: &Path) -> anyhow::Result<Running> {
    // Its releases are no versions of the module, so a commit is named.
    let package = "github.com/durable-streams/durable-streams/packages/caddy-plugin/cmd/caddy\
                   @v0.0.0-20260116005712-42bf4d3b3e45";
    // Its Caddy 2.10 panics with Go 1.27's JSON package, in which `RawMessage` is an alias.
    let program = install::go(programs, package, "caddy", &["nojsonv2"])?;
    let address = free_tcp_port();
    let config = scratch.join("Caddyfile");
    let settings = format!(
        "{{\n admin off\n auto_https off\n default_bind 127.0.0.1\n}}\
         \nhttp://127.0.0.1:{}, http://localhost:{0} {{\n \
         route /v1/stream/* {{\n  durable_streams {{\n   sse_reconnect_interval 600s\n  }}\n \
         }}\n}}\n",
        address.port()
    );
    fs::write(&config, settings)?;
    let mut command = Command::new(program);
    command.args(["run", "--adapter", "caddyfile", "--config"]);
    command.arg(config).env("HOME", scratch);
    let running = Running::start(vec![command], &scratch.join("caddy.log"), address, address)?;
    let mut stream = TcpStream::connect(address)?;
    stream.write_all(
        b"PUT /v1/stream/bench HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n\
          Content-Length: 0\r\n\r\n",
    )?;
    let mut answer = String::new();
    BufReader::new(stream).read_line(&mut answer)?;
    ensure!(
        answer.contains(" 201 "),
        "a stream could not be made: {answer}"
    );
    Ok(running)
}

/// Pushpin, the program that asks its origin, and that origin.
pub(crate) fn pushpin(programs: &Path, scratch: &Path) -> anyhow::Result<Running> {
    let root = install::debian(programs, &["pushpin", "zurl"])?.canonicalize()?;
    let (address, door) = (free_tcp_port(), free_tcp_port());
    let (spare, other, third) = (free_tcp_port(), free_tcp_port(), free_tcp_port());
    let origin = TcpListener::bind("127.0.0.1:0")?;
    fs::write(
        scratch.join("routes"),
        format!("* {}\n", origin.local_addr()?),
    )?;
    origin::hold_all(origin, origin::GRIP);
    let run = scratch.display();
    let ipc = |name: &str| format!("ipc://{run}/zurl-{name}");
    let (requests, stream, answers) = (ipc("in"), ipc("in-stream"), ipc("out"));
    let zurl = format!(
        "[General]\nin_spec={requests}\nin_stream_spec={stream}\nout_spec={answers}\n\
         in_req_spec={}\ndefpolicy=allow\nallow=\ndeny=\nmax_open_requests=20000\ntimeout=600\n",
        ipc("req")
    );
    fs::write(scratch.join("zurl.conf"), zurl)?;
    let libraries = root.join("usr/lib/pushpin");
    let settings = format!(
        "[global]\ninclude={}/internal.conf\nrundir={run}\nipc_prefix=pushpin-\nport_offset=0\n\
         [runner]\nservices=condure,pushpin-proxy,pushpin-handler\nhttp_port={}\nlogdir={run}\n\
         log_level=0\nclient_buffer_size=8192\nclient_maxconn=50000\ncondure_bin={}\n\
         [proxy]\nroutesfile={run}/routes\nsig_key=bench\nupdates_check=off\n\
         zurl_out_specs={requests}\nzurl_out_stream_specs={stream}\nzurl_in_specs={answers}\n\
         [handler]\npush_in_spec=tcp://{spare}\npush_in_sub_specs=tcp://{other}\n\
         push_in_http_addr=127.0.0.1\npush_in_http_port={}\npush_in_http_max_headers_size=10000\n\
         push_in_http_max_body_size=1000000\ncommand_spec=tcp://{third}\nmessage_rate=1000000\n\
         message_hwm=10000000\nmessage_wait=5000\nconnection_subscription_max=20\n",
        libraries.display(),
        address.port(),
        root.join("usr/bin/condure").display(),
        door.port()
    );
    fs::write(scratch.join("pushpin.conf"), settings)?;
    let path = std::env::var("PATH").unwrap_or_default();
    let command = |name: &str| {
        let binaries = root.join("usr/bin");
        let mut command = Command::new(binaries.join(name));
        command
            .arg(format!("--config={run}/{name}.conf"))
            .env("LD_LIBRARY_PATH", root.join("usr/lib/x86_64-linux-gnu"))
            .env("PATH", format!("{}:{path}", binaries.display()));
        command
    };
    let commands = vec![command("zurl"), command("pushpin")];
    let running = Running::start(commands, &scratch.join("pushpin.log"), address, door)?;
    // It responds with 500 until its processes have connected to each other.
    let deadline = Instant::now() + PATIENCE;
    while let Err(error) = greet(address, None, &Tongue::Held.greeting()) {
        ensure!(Instant::now() < deadline, "it holds no stream: {error}");
        std::thread::sleep(LOOK_AGAIN);
    }
    Ok(running)
}

/// A synchronous back end that answers every request with a page of `page_bytes`.
pub(crate) fn python(scratch: &Path, page_bytes: usize) -> anyhow::Result<Running> {
    let address = free_tcp_port();
    let program = scratch.join("back_end.py");
    fs::write(&program, include_str!("back_end.py"))?;
    let mut command = Command::new("python3");
    command
        .arg(program)
        .args([address.port().to_string(), page_bytes.to_string()]);
    Running::start(
        vec![command],
        &scratch.join("back_end.log"),
        address,
        address,
    )
}

/// nginx in front of `back_end`, with as many kept connections as it is asked over.
pub(crate) fn nginx(
    programs: &Path,
    scratch: &Path,
    back_end: SocketAddr,
) -> anyhow::Result<Running> {
    let root = install::debian(&programs.join("nginx"), &["nginx"])?.canonicalize()?;
    let address = free_tcp_port();
    let run = scratch.display();
    let temporary: String = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|name| format!("{name}_temp_path {run}/{name};\n"))
        .concat();
    let settings = format!(
        "worker_processes auto;\ndaemon off;\npid {run}/nginx.pid;\n\
         events {{ worker_connections 1024; }}\n\
         http {{\naccess_log off;\n{temporary}\
         upstream back_end {{ server {back_end}; keepalive 64; }}\n\
         server {{\nlisten {address};\nkeepalive_requests 1000000;\nlocation / {{\n\
         proxy_pass http://back_end;\nproxy_http_version 1.1;\n\
         proxy_set_header Connection \"\";\nproxy_set_header Host $host;\n\
         proxy_set_header X-Forwarded-For $remote_addr;\n}}\n}}\n}}\n"
    );
    fs::write(scratch.join("nginx.conf"), settings)?;
    let mut command = Command::new(root.join("usr/sbin/nginx"));
    command
        .arg("-p")
        .arg(scratch)
        .arg("-c")
        .arg(scratch.join("nginx.conf"))
        .arg("-e")
        .arg(scratch.join("nginx-error.log"))
        .env("LD_LIBRARY_PATH", root.join("usr/lib/x86_64-linux-gnu"));
    Running::start(vec![command], &scratch.join("nginx.log"), address, address)
}
