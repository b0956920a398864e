//! Rewrites a database's URL so that it means the same to a service as to this process.
//!
//! ```text
//! in /srv/app, with PGUSER=ann   postgres://db/shop?sslrootcert=ca.pem
//! becomes                        postgres://db/shop?sslrootcert=/srv/app/ca.pem&user=ann
//! ```

use std::path::Path;
use std::{env, io};

use commands::production::Unit;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use postgres::Inherited;

use crate::config::DatabaseUrl;

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'/')
    .remove(b'_');

const SOCKET_LOGIN: &str = "the service runs as the user tidings, and connects through a socket \
    without a password; if the database identifies callers by their user, put a password and a \
    host into `database.url`";

/// Also gives `unit` access to the files that `url` names.
pub(super) fn resolve(
    url: DatabaseUrl<'_>,
    unit: &mut Unit,
    warnings: &mut Vec<String>,
) -> io::Result<String> {
    let (text, inherited) = match url {
        DatabaseUrl::Sqlite(file) => {
            return Ok(format!("sqlite:{}", unit.open_sqlite(file)?.display()));
        }
        DatabaseUrl::Postgres(text) => (text, Inherited::by(text)),
        DatabaseUrl::Mysql(text) => {
            let password = env::var("MYSQL_PWD").ok().filter(|_| !has_password(text));
            let mut inherited = Inherited::default();
            let parameter = password.map(|password| ("password".to_owned(), password));
            inherited.parameters.extend(parameter);
            (text, inherited)
        }
    };
    let mut uses_socket = !inherited.sockets.is_empty();
    for socket in &inherited.sockets {
        unit.connect(socket)?;
    }
    let (start, query) = split_query(text);
    let mut pairs = Vec::from_iter(query.split_terminator('&').map(str::to_owned));
    let added = inherited.parameters.iter();
    pairs.extend(added.map(|(name, value)| encode(name, value)));
    for pair in &mut pairs {
        let Some((name, value)) = pair.split_once('=') else {
            continue;
        };
        let value = percent_decode_str(value).decode_utf8_lossy();
        let path = match &*name.to_ascii_lowercase().replace(['-', '_'], "") {
            _ if ["", "system"].contains(&&*value) => continue,
            "sslca" | "sslcert" | "sslkey" | "sslrootcert" => unit.read(Path::new(&*value))?,
            "socket" | "socketpath" | "unixsocket" => {
                uses_socket = true;
                unit.connect(Path::new(&*value))?
            }
            _ => continue,
        };
        *pair = encode(name, &path.to_string_lossy());
    }
    let separator = if pairs.is_empty() { "" } else { "?" };
    let resolved = format!("{start}{separator}{}", pairs.join("&"));
    if uses_socket && !has_password(&resolved) {
        warnings.push(SOCKET_LOGIN.to_owned());
    }
    Ok(resolved)
}

fn has_password(text: &str) -> bool {
    DatabaseUrl::parse(text).is_ok_and(|url| url.to_string() != text)
}

/// A `?` in the password does not start the query.
fn split_query(text: &str) -> (&str, &str) {
    let authority_start = text.find("://").map_or(0, |at| at + "://".len());
    let authority = text[authority_start..]
        .split('/')
        .next()
        .unwrap_or_default();
    let host_start = authority_start + authority.rfind('@').unwrap_or(0);
    match text[host_start..].find('?') {
        Some(at) => (&text[..host_start + at], &text[host_start + at + 1..]),
        None => (text, ""),
    }
}

fn encode(name: &str, value: &str) -> String {
    format!("{name}={}", utf8_percent_encode(value, ESCAPED))
}
