//! Parses libpq connection strings, both URLs and `key=value` lists.

use std::collections::BTreeMap;
use std::fmt::{self, Debug};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use percent_encoding::percent_decode_str;

use super::logins::Logins;
use super::time_zone::TimeZone;

/// The supported parameters, and the environment variables that supply their defaults.
const PARAMETERS: &[(&str, &str)] = &[
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("port", "PGPORT"),
    ("user", "PGUSER"),
    ("user", "USER"),
    ("password", "PGPASSWORD"),
    ("dbname", "PGDATABASE"),
    ("options", "PGOPTIONS"),
    ("application_name", "PGAPPNAME"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("keepalives_idle", ""),
    ("target_session_attrs", ""),
    // Prisma's name for the first schema of the search path.
    ("schema", ""),
    ("search_path", ""),
    ("channel_binding", "PGCHANNELBINDING"),
    ("gssencmode", "PGGSSENCMODE"),
    // Prisma's way to ask for verification.
    ("sslaccept", ""),
    ("sslmode", "PGSSLMODE"),
    ("sslnegotiation", "PGSSLNEGOTIATION"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
];

/// Parameters that only tune a driver, its pool or its own statements, in lower case.
const IGNORED: &[&str] = &[
    // libpq, and hosting providers
    "client_encoding fallback_application_name keepalives keepalives_count keepalives_interval \
     keepalives_retries load_balance_hosts replication sslcompression sslsni supa \
     tcp_user_timeout workaround",
    // Prisma
    "connection_limit max_connection_lifetime max_idle_connection_lifetime pgbouncer pool_timeout \
     socket_timeout statement_cache_size",
    // node-postgres and Postgres.js
    "idle_in_transaction_session_timeout lock_timeout max max_lifetime prepare query_timeout \
     statement_timeout uselibpqcompat",
    // Rails
    "adapter advisory_locks checkout_timeout encoding idle_timeout insert_returning max_age \
     max_connections min_connections min_messages pool prepared_statements reaping_frequency \
     reconnect statement_limit timeout",
    // Django, SQLAlchemy, psycopg and asyncpg
    "async_fallback atomic_requests autocommit command_timeout conn_health_checks conn_max_age \
     disable_server_side_cursors prepare_threshold prepared_statement_cache_size \
     server_side_binding",
    // Laravel and Doctrine
    "charset serverversion",
    // JDBC
    "autosave binarytransfer defaultrowfetchsize loadbalancehosts logintimeout \
     preparedstatementcachequeries preparethreshold rewritebatchedinserts sockettimeout \
     stringtype targetservertype tcpkeepalive",
    // pgx and Ecto
    "default_query_exec_mode pool_max_conn_idle_time pool_max_conn_lifetime pool_max_conns \
     pool_min_conns pool_size statement_cache_capacity",
];

const CHOICES: &[(&str, &str)] = &[
    (
        "sslmode",
        "disable, allow, prefer, require, verify-ca, verify-full",
    ),
    ("sslaccept", "strict, accept_invalid_certs"),
    ("sslnegotiation", "postgres, direct"),
    ("channel_binding", "disable, prefer, require"),
    ("gssencmode", "disable, prefer"),
];

/// Leaves time for a serverless database to wake up.
const CONNECT_SECONDS: u64 = 15;

type Parameters = BTreeMap<String, String>;

/// Where and how to connect.
#[derive(Clone)]
pub(crate) struct Address {
    pub(crate) hosts: Vec<Host>,
    pub(crate) time_zone: TimeZone,
    /// True once a pool has connected, which shows that the settings are right. Clones share it.
    pub(crate) has_connected: Arc<AtomicBool>,
    pub(crate) logins: Arc<Logins>,
    /// Where libpq looks for root certificates if `sslrootcert` is not set.
    default_root: Option<PathBuf>,
    parameters: Parameters,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Host {
    /// A host name, the directory of a Unix socket, or empty for the default socket.
    pub(crate) name: String,
    /// The value of `hostaddr`, or else the name.
    pub(crate) target: String,
    pub(crate) port: u16,
}

impl Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.hosts.fmt(f)
    }
}

impl Address {
    /// Errors quote no values, because a badly escaped password can end up in any of them.
    pub(crate) fn parse(
        text: &str,
        environment: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, String> {
        let mut parameters = match text.split_once("://") {
            Some(("postgres" | "postgresql", rest)) => parse_url(rest)?,
            _ => {
                parse_pairs(text).ok_or("expected postgres://USER@HOST/NAME or key=value pairs")?
            }
        };
        parameters.retain(|key, value| !value.is_empty() && !is_ignored(key));
        check_names(&parameters)?;
        for &(key, variable) in PARAMETERS {
            if let Some(value) = environment(variable).filter(|it| !it.is_empty()) {
                parameters.entry(key.to_owned()).or_insert(value);
            }
        }
        let address = Self {
            hosts: hosts(&parameters)?,
            time_zone: TimeZone::default(),
            has_connected: Arc::default(),
            logins: Arc::default(),
            default_root: environment("HOME")
                .map(|home| Path::new(&home).join(".postgresql/root.crt")),
            parameters,
        };
        for (key, choices) in CHOICES {
            if address
                .get(key)
                .is_some_and(|value| choices.split(", ").all(|it| it != value))
            {
                return Err(format!("`{key}` must be one of {choices}"));
            }
        }
        if address
            .get("connect_timeout")
            .is_some_and(|it| it.parse::<i32>().is_err())
        {
            return Err("`connect_timeout` must be a number of seconds".into());
        }
        Ok(address)
    }

    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.parameters.get(key).map(String::as_str)
    }

    pub(crate) fn set(&mut self, key: &str, value: &str) {
        self.parameters.insert(key.to_owned(), value.to_owned());
    }

    /// The value of a parameter in seconds. As in libpq, zero selects the default.
    pub(crate) fn seconds(&self, key: &str, default: u64) -> Duration {
        let seconds = self.get(key).and_then(|it| it.parse::<u32>().ok());
        Duration::from_secs(seconds.filter(|&it| it > 0).map_or(default, u64::from))
    }

    pub(crate) fn connect_timeout(&self) -> Duration {
        self.seconds("connect_timeout", CONNECT_SECONDS)
    }

    /// The schemas that precede the role's search path, if the URL selects one.
    pub(crate) fn first_schemas(&self) -> Option<String> {
        match self.get("search_path") {
            Some(schemas) => Some(schemas.to_owned()),
            None => Some(format!("{}, public", database::quote(self.get("schema")?))),
        }
    }

    /// True if a read-only server can be followed. Unlike in libpq, that is not the default.
    pub(crate) fn accepts_read_only(&self) -> bool {
        self.get("target_session_attrs") == Some("any")
    }

    pub(crate) fn user(&self) -> &str {
        self.get("user").unwrap_or("postgres")
    }

    pub(crate) fn sslmode(&self) -> &str {
        match (self.get("sslmode"), self.get("sslrootcert")) {
            (None | Some("prefer" | "require"), _) if self.get("sslaccept") == Some("strict") => {
                "verify-full"
            }
            (Some(mode), _) => mode,
            (None, Some("system")) => "verify-full",
            (None, _) => "prefer",
        }
    }

    /// The root certificates in the home directory, if they exist and TLS is mandatory. Otherwise
    /// an impostor could simply decline TLS, so verifying it would gain nothing.
    pub(crate) fn default_root(&self) -> Option<&Path> {
        let is_mandatory = matches!(self.sslmode(), "require" | "verify-ca" | "verify-full");
        let root = self.default_root.as_deref()?;
        (is_mandatory && root.exists()).then_some(root)
    }
}

/// What a connection string takes from the process that reads it.
#[expect(missing_debug_implementations, reason = "it can hold a password")]
#[derive(Default)]
pub struct Inherited {
    /// The parameters that variables such as `PGUSER` or files in the home directory supply.
    pub parameters: Vec<(String, String)>,
    /// The Unix sockets through which it connects.
    pub sockets: Vec<PathBuf>,
}

impl Inherited {
    /// It is empty for an invalid string, which fails when it is used.
    pub fn by(url: &str) -> Self {
        let Ok(mut address) = Address::parse(url, |name| std::env::var(name).ok()) else {
            return Self::default();
        };
        if address.get("sslrootcert").is_none()
            && let Some(root) = address.default_root().map(Path::to_owned)
        {
            address.set("sslrootcert", &root.to_string_lossy());
        }
        let own = Address::parse(url, |_| None).ok();
        let is_own = |key: &str| own.as_ref().is_some_and(|own| own.get(key).is_some());
        address.parameters.retain(|key, _| !is_own(key));
        Self {
            parameters: address.parameters.into_iter().collect(),
            sockets: address.hosts.iter().filter_map(Host::socket).collect(),
        }
    }
}

impl Host {
    /// The path of its Unix socket, unless it is reached over TCP.
    pub(crate) fn socket(&self) -> Option<PathBuf> {
        let directory = match &*self.target {
            "" if cfg!(target_os = "linux") => "/var/run/postgresql",
            "" => "/tmp",
            directory if directory.starts_with('/') => directory,
            _ => return None,
        };
        Some(format!("{directory}/.s.PGSQL.{}", self.port).into())
    }
}

fn is_ignored(key: &str) -> bool {
    let mut names = IGNORED.iter().flat_map(|names| names.split(' '));
    names.any(|name| name.eq_ignore_ascii_case(key))
}

/// Returns our equivalent of another driver's parameter.
fn translate<'a>(key: &'a str, value: &'a str) -> (&'a str, &'a str) {
    match (key, &*value.to_ascii_lowercase()) {
        ("ssl", "true" | "1") | ("ssl" | "sslmode", "no-verify") => ("sslmode", "require"),
        ("ssl", "false" | "0") => ("sslmode", "disable"),
        // asyncpg takes libpq's modes.
        ("ssl", _) => ("sslmode", value),
        ("currentSchema" | "schema_search_path", _) => ("search_path", value),
        ("ApplicationName", _) => ("application_name", value),
        ("channelBinding", _) => ("channel_binding", value),
        ("connectTimeout", _) => ("connect_timeout", value),
        ("database", _) => ("dbname", value),
        ("username", _) => ("user", value),
        _ => (key, value),
    }
}

/// Names all unknown parameters at once. Ignoring one could hide a misspelt `sslmode`.
fn check_names(parameters: &Parameters) -> Result<(), String> {
    let is_unknown = |key: &&String| PARAMETERS.iter().all(|(known, _)| known != key);
    let problem = |key: &String| {
        let fix = match &*key.to_ascii_lowercase() {
            "timezone" => "set `database.time_zone` instead",
            _ => "correct its name, or remove it if it only tunes your driver",
        };
        format!("the parameter {key:?} is not supported; {fix}")
    };
    let problems = Vec::from_iter(parameters.keys().filter(is_unknown).map(problem));
    match problems.is_empty() {
        true => Ok(()),
        false => Err(problems.join("; ")),
    }
}

fn hosts(parameters: &Parameters) -> Result<Vec<Host>, &'static str> {
    let [names, targets, ports] = ["host", "hostaddr", "port"]
        .map(|key| Vec::from_iter(parameters.get(key).map_or("", String::as_str).split(',')));
    let host = |index: usize| {
        let [name, target] =
            [&names, &targets].map(|list| list.get(index).copied().filter(|it| !it.is_empty()));
        let port = match *ports.get(if ports.len() == 1 { 0 } else { index })? {
            "" => 5432,
            port => port.parse().ok()?,
        };
        Some(Host {
            name: name.or(target).unwrap_or_default().to_owned(),
            target: target.or(name).unwrap_or_default().to_owned(),
            port,
        })
    };
    let hosts: Option<_> = (0..names.len().max(targets.len())).map(host).collect();
    hosts.ok_or("each host needs a port number up to 65535")
}

fn parse_url(text: &str) -> Result<Parameters, &'static str> {
    const ESCAPE: &str = "the URL is malformed; percent-encode special characters in the password";
    let split = |text, separator| str::split_once(text, separator).unwrap_or((text, ""));
    let (credentials, rest) = match split(text, '/').0.rfind('@') {
        Some(at) => (&text[..at], &text[at + 1..]),
        None => ("", text),
    };
    let (user, password) = split(credentials, ':');
    let (rest, query) = split(rest, '?');
    let (hosts, name) = split(rest, '/');
    if name.contains('@') {
        return Err(ESCAPE);
    }
    let host_and_port = |host| match str::strip_prefix(host, '[').map(|it| split(it, ']')) {
        Some((host, port)) => (host, port.trim_start_matches(':')),
        None => split(host, ':'),
    };
    let (hosts, ports): (Vec<_>, Vec<_>) = hosts.split(',').map(host_and_port).unzip();
    let (hosts, ports) = (hosts.join(","), ports.join(","));
    let mut pairs = vec![("user", user), ("password", password), ("dbname", name)];
    pairs.extend([("host", &*hosts), ("port", &*ports)]);
    for pair in query.split('&').filter(|it| !it.is_empty()) {
        // JDBC allows `ssl` without a value.
        let pair = if pair == "ssl" { "ssl=true" } else { pair };
        let (key, value) = pair
            .split_once('=')
            .filter(|(key, _)| is_key(key))
            .ok_or(ESCAPE)?;
        pairs.push(translate(key, value));
    }
    let decode = |(key, value): (&str, &str)| {
        let value = percent_decode_str(value)
            .decode_utf8()
            .map_err(|_| ESCAPE)?;
        Ok((key.to_owned(), value.into_owned()))
    };
    pairs.into_iter().map(decode).collect()
}

fn parse_pairs(mut text: &str) -> Option<Parameters> {
    let mut parameters = Parameters::new();
    loop {
        let (key, rest) = text.split_once('=').filter(|it| is_key(it.0.trim()))?;
        let rest = rest.trim_start();
        let quoted = rest.strip_prefix('\'');
        let mut chars = quoted.unwrap_or(rest).chars();
        let mut value = String::new();
        loop {
            match chars.next() {
                Some('\\') => value.push(chars.next()?),
                Some('\'') if quoted.is_some() => break,
                next if quoted.is_none() && next.is_none_or(char::is_whitespace) => break,
                next => value.push(next?),
            }
        }
        parameters.insert(key.trim().to_owned(), value);
        text = chars.as_str().trim_start();
        if text.is_empty() {
            return Some(parameters);
        }
    }
}

fn is_key(text: &str) -> bool {
    text.bytes()
        .all(|it| it.is_ascii_alphabetic() || it == b'_')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_pairs_and_the_environment_agree() {
        for text in [
            "postgresql://u:a%20'%40@[::1]:1,%2Frun/d?ssl=true&pgbouncer=true",
            "postgres:///d?host=::1,/run&port=1,&user=u&sslmode=require",
            r"host=::1,/run port = 1,5432 user=u password='a \'@' dbname=d sslmode=require",
        ] {
            let default = if text.contains('\'') { "other" } else { "a '@" };
            let environment = |name: &str| (name == "PGPASSWORD").then(|| default.to_owned());
            let address = Address::parse(text, environment).unwrap();
            let hosts = Vec::from_iter(address.hosts.iter().map(|it| (&*it.target, it.port)));
            assert_eq!(hosts, [("::1", 1), ("/run", 5432)]);
            let values = ["user", "password", "dbname", "sslmode"].map(|it| address.get(it));
            assert_eq!(values, ["u", "a '@", "d", "require"].map(Some));
        }
    }

    #[test]
    fn the_tls_options_of_other_drivers_are_translated() {
        for (query, mode) in [
            ("ssl", "require"),
            ("ssl=0", "disable"),
            ("ssl=verify-ca", "verify-ca"),
            ("sslmode=no-verify", "require"),
            ("ssl=true&sslmode=verify-full", "verify-full"),
            ("sslaccept=strict&sslmode=require", "verify-full"),
            ("sslaccept=accept_invalid_certs", "prefer"),
        ] {
            let address = Address::parse(&format!("postgres://h/d?{query}"), |_| None);
            assert_eq!(address.unwrap().sslmode(), mode, "{query}");
        }
    }

    #[test]
    fn errors_do_not_contain_the_password() {
        for text in [
            "postgres://u:1/secret@h/d",
            "postgres://u:secret",
            "postgres://u:1/?secret@h/d?a=b",
            "postgres://u:secret@h?sslmode=on",
            "postgres://u:secret@h?sslmod=require",
            "mysql://u:secret@h?a=b",
            "password='secret",
            "password=a secret host=h",
        ] {
            assert!(
                !Address::parse(text, |_| None)
                    .unwrap_err()
                    .contains("secret")
            );
        }
    }
}
