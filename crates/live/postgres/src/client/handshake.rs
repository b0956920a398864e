//! Opens a connection: TLS and authentication.

use std::io;
use std::path::Path;

use bytes::BytesMut;
use database::Error;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{self, ChannelBinding, ScramSha256};
use postgres_protocol::message::frontend;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;

use super::address::{Address, Host};
use super::connection::Connection;
use super::tls::Tls;
use crate::failure::Failure;
use crate::reader::{Malformed, Reader};

const AUTH_OK: u32 = 0;
const AUTH_CLEARTEXT: u32 = 3;
const AUTH_MD5: u32 = 5;
const AUTH_SASL: u32 = 10;

/// Returns a row if the server or the database is read-only. A role or a URL that is read-only by
/// default says nothing about the server.
pub(crate) const IS_READ_ONLY: &str = "select true from pg_settings
    where name = 'default_transaction_read_only' and setting = 'on'
        and source not in ('user', 'database user', 'client', 'session')";

/// What a server is, from the least to the most preferred.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Standing {
    Standby,
    ReadOnly,
    Primary,
}

/// Connects to one host of `address`.
pub(super) async fn log_in(
    address: &Address,
    host: &Host,
    parameters: &[(&str, &str)],
) -> Result<(Standing, Connection), Failure> {
    let mut handshake = Handshake {
        address,
        host,
        parameters,
        is_private: false,
        standing: Standing::Primary,
        binding: None,
    };
    let attempt = timeout(address.connect_timeout(), Box::pin(handshake.negotiate())).await;
    match attempt.unwrap_or_else(|elapsed| Err(io::Error::from(elapsed).into())) {
        Ok(connection) => {
            address.logins.record();
            Ok((handshake.standing, connection))
        }
        Err(mut failure) => {
            if let Error::Unavailable(message) | Error::Setup(message) = &mut failure.error {
                *message += &format!(" (host {:?}, port {})", host.name, host.port);
                message.extend(fix_for(&failure.code).map(|fix| format!("; {fix}")));
            }
            Err(failure)
        }
    }
}

/// What to do about a connection that Postgres has refused with this SQLSTATE.
fn fix_for(code: &str) -> Option<&'static str> {
    Some(match code {
        "28P01" => {
            "put the role's current password in the URL or in PGPASSWORD, and restart Tidings"
        }
        "28000" => "check that the role exists and can log in, and that pg_hba.conf admits it",
        "3D000" => "correct the database's name in the URL",
        "53300" => {
            "close the idle sessions in pg_stat_activity, or raise `max_connections`, \
             `max_wal_senders` or the role's limit"
        }
        _ => return None,
    })
}

struct Handshake<'a> {
    address: &'a Address,
    host: &'a Host,
    parameters: &'a [(&'a str, &'a str)],
    /// True over TLS or a Unix socket.
    is_private: bool,
    standing: Standing,
    binding: Option<Vec<u8>>,
}

impl Handshake<'_> {
    async fn negotiate(&mut self) -> Result<Connection, Failure> {
        let mode = self.address.sslmode();
        let wants_tls = !matches!(mode, "disable" | "allow");
        match self.start(wants_tls).await {
            // `pg_hba.conf` may accept the other kind of connection.
            Err(first) if first.code == "28000" && matches!(mode, "allow" | "prefer") => {
                match self.start(!wants_tls).await {
                    // Otherwise `pg_hba.conf` has accepted it, and its failure is the one to fix.
                    Err(second) if mode == "allow" || second.code == first.code => Err(first),
                    result => result,
                }
            }
            result => result,
        }
    }

    async fn start(&mut self, wants_tls: bool) -> Result<Connection, Failure> {
        let mut connection = self.open(wants_tls).await?;
        let address = self.address;
        let name = address.get("application_name").unwrap_or("tidings");
        let mut parameters = vec![
            ("user", address.user()),
            ("application_name", name),
            ("client_encoding", "UTF8"),
        ];
        parameters.extend(address.get("dbname").map(|it| ("database", it)));
        parameters.extend(address.get("options").map(|it| ("options", it)));
        parameters.extend(self.parameters);
        frontend::startup_message(parameters, &mut connection.output)?;
        self.authenticate(&mut connection).await?;
        let mut may_be_read_only = false;
        loop {
            let message = connection.receive(0).await?;
            match message.tag {
                b'E' => return Err(Failure::parse(&message.body, 0, false)),
                b'S' => {
                    let mut body = Reader(&message.body);
                    match (&*body.string()?, &*body.string()?) {
                        ("in_hot_standby", "on") => self.standing = Standing::Standby,
                        ("default_transaction_read_only", "on") => may_be_read_only = true,
                        ("TimeZone", zone) => connection.announced_time_zone = Some(zone.into()),
                        _ => {}
                    }
                }
                b'K' => connection.announced_pid = Reader(&message.body).u32()?,
                b'Z' => break,
                _ => {}
            }
        }
        if may_be_read_only && self.standing == Standing::Primary && address.hosts.len() > 1 {
            let mut response = connection.script(IS_READ_ONLY, usize::MAX).await?;
            if !response.pop().is_empty() {
                self.standing = Standing::ReadOnly;
            }
        }
        Ok(connection)
    }

    async fn open(&mut self, wants_tls: bool) -> Result<Connection, Failure> {
        let Host { name, target, port } = self.host;
        self.binding = None;
        let path = self.host.socket();
        self.is_private = path.is_some();
        if let Some(path) = path {
            return Ok(Connection::new(Box::new(UnixStream::connect(path).await?)));
        }
        let mut socket = TcpStream::connect((&**target, *port)).await?;
        socket.set_nodelay(true)?;
        if !wants_tls || !self.request_tls(&mut socket).await? {
            return Ok(Connection::new(Box::new(socket)));
        }
        let (address, port) = (self.address.clone(), *port);
        let tls = tokio::task::spawn_blocking(move || load_tls(&address, port));
        let tls = tls.await.map_err(io::Error::from)??;
        let secured = tls.secure(name.clone(), socket).await.map_err(|error| {
            if error.kind() != io::ErrorKind::InvalidData {
                return error.into();
            }
            setup(&format!(
                "TLS failed: {error}; check `sslmode` and `sslrootcert`"
            ))
        })?;
        let may_bind = self.address.get("channel_binding") != Some("disable");
        self.binding = secured.binding().filter(|_| may_bind);
        self.is_private = true;
        Ok(Connection::new(Box::new(secured)))
    }

    async fn request_tls(&self, socket: &mut TcpStream) -> Result<bool, Failure> {
        if self.address.get("sslnegotiation") == Some("direct") {
            return Ok(true);
        }
        let mut request = BytesMut::new();
        frontend::ssl_request(&mut request);
        socket.write_all(&request).await?;
        match (socket.read_u8().await?, self.address.sslmode()) {
            (b'S', _) => Ok(true),
            (b'N', "allow" | "prefer") => Ok(false),
            (b'N', _) => Err(setup(
                "the server has no TLS; set `ssl = on` or change `sslmode`",
            )),
            _ => Err(Malformed.into()),
        }
    }

    async fn authenticate(&mut self, connection: &mut Connection) -> Result<(), Failure> {
        let (method, data) = challenge(connection).await?;
        let is_plus = |name: &[u8]| name == sasl::SCRAM_SHA_256_PLUS.as_bytes();
        let offers_binding = method == AUTH_SASL && data.split(|&it| it == 0).any(is_plus);
        let (mechanism, binding) = match self.binding.take() {
            Some(hash) if offers_binding => (
                sasl::SCRAM_SHA_256_PLUS,
                ChannelBinding::tls_server_end_point(hash),
            ),
            _ if self.address.get("channel_binding") == Some("require") => {
                return Err(setup(
                    "`channel_binding=require` needs TLS and SCRAM authentication",
                ));
            }
            Some(_) => (sasl::SCRAM_SHA_256, ChannelBinding::unrequested()),
            None => (sasl::SCRAM_SHA_256, ChannelBinding::unsupported()),
        };
        let password = self.address.get("password").map(str::as_bytes);
        let password = password
            .ok_or_else(|| setup("a password is required; add it to the URL or set PGPASSWORD"));
        match method {
            AUTH_OK => {}
            AUTH_CLEARTEXT => {
                self.check_cleartext()?;
                frontend::password_message(password?, &mut connection.output)?;
            }
            AUTH_MD5 => {
                let salt = Reader(&data).array()?;
                let hash = md5_hash(self.address.user().as_bytes(), password?, salt);
                frontend::password_message(hash.as_bytes(), &mut connection.output)?;
            }
            AUTH_SASL => {
                let mut scram = ScramSha256::new(password?, binding);
                frontend::sasl_initial_response(
                    mechanism,
                    scram.message(),
                    &mut connection.output,
                )?;
                scram.update(&challenge(connection).await?.1)?;
                frontend::sasl_response(scram.message(), &mut connection.output)?;
                scram.finish(&challenge(connection).await?.1)?;
            }
            _ => {
                return Err(setup(
                    "unsupported method in pg_hba.conf; use scram-sha-256",
                ));
            }
        }
        Ok(())
    }

    fn check_cleartext(&self) -> Result<(), Failure> {
        if self.is_private || self.address.sslmode() == "disable" {
            return Ok(());
        }
        Err(setup(
            "the server asks for a clear-text password without TLS; enable TLS, or allow this \
             with `sslmode=disable`",
        ))
    }
}

/// Receives an authentication request and returns its kind and data.
async fn challenge(connection: &mut Connection) -> Result<(u32, Vec<u8>), Failure> {
    let message = connection.receive(0).await?;
    let mut body = Reader(&message.body);
    match message.tag {
        b'R' => Ok((body.u32()?, body.0.to_vec())),
        b'E' => Err(Failure::parse(body.0, 0, false)),
        _ => Err(Malformed.into()),
    }
}

/// Runs for each connection, so that renewed certificates take effect.
fn load_tls(address: &Address, port: u16) -> Result<Tls, Failure> {
    let default_root = address.default_root();
    let mut tls = match address.get("sslrootcert") {
        None => match default_root.map(Tls::with_roots) {
            Some(Ok(tls)) => tls.or_system_roots(port),
            None if !address.sslmode().starts_with("verify") => Tls::default(),
            _ => Tls::with_system_roots(port),
        },
        Some("system") => Tls::with_system_roots(port),
        Some(path) => Tls::with_roots(Path::new(path))
            .map_err(|error| setup(&format!("cannot load `sslrootcert` {path:?}: {error}")))?,
    };
    tls.ignores_name = address.sslmode() != "verify-full";
    if let Some(certificate) = address.get("sslcert") {
        let key = address.get("sslkey").unwrap_or(certificate);
        tls.load_identity(Path::new(certificate), Path::new(key))
            .map_err(|error| setup(&format!("cannot load `sslcert` and `sslkey`: {error}")))?;
    }
    Ok(tls)
}

fn setup(message: &str) -> Failure {
    Error::Setup(format!("cannot connect to Postgres: {message}")).into()
}
