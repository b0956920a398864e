//! Authenticates each connection with the files as they are then, so they can be renewed in place.

use std::fs;
use std::path::Path;

use async_nats::{Auth, ServerAddr};
use nkeys::KeyPair;
use percent_encoding::percent_decode_str;

use crate::connection::Config;
use crate::error::Error;

/// The credentials in the URL `server` and in the files of `config`, with `nonce` signed.
pub(crate) fn read(config: &Config, server: &ServerAddr, nonce: &[u8]) -> Result<Auth, Error> {
    let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let mut auth = Auth::new();
    if let Some(password) = server.password() {
        auth.username = server.username().map(decode);
        auth.password = auth.username.is_some().then(|| decode(password));
    } else {
        auth.token = server.username().map(decode);
    }
    if let Some(path) = &config.nkey {
        load("nkey", path, |text| {
            let seed = text.trim_start_matches('\u{feff}').trim();
            auth.nkey = Some(sign(&mut auth, seed, nonce)?);
            Some(())
        })?;
    }
    if let Some(path) = &config.creds {
        load("creds", path, |text| {
            let (jwt, seed) = parse_creds(text)?;
            auth.jwt = Some(jwt.to_owned());
            sign(&mut auth, seed, nonce).map(drop)
        })?;
    }
    Ok(auth)
}

fn load(key: &str, path: &Path, parse: impl FnOnce(&str) -> Option<()>) -> Result<(), Error> {
    let failed =
        |cause: &str| Error::Refused(format!("bus.{key}: read {}: {cause}", path.display()));
    let text = fs::read_to_string(path).map_err(|error| failed(&error.to_string()))?;
    parse(&text).ok_or_else(|| {
        failed("invalid format; `bus.creds` takes a user JWT with its seed, and `bus.nkey` a seed")
    })
}

/// Stores the signature of `nonce` in `auth`, and returns the public key.
fn sign(auth: &mut Auth, seed: &str, nonce: &[u8]) -> Option<String> {
    let key = KeyPair::from_seed(seed).ok()?;
    auth.signature = Some(key.sign(nonce).ok()?);
    Some(key.public_key())
}

/// The JWT and the seed. Each is one line between two lines that end in dashes.
fn parse_creds(text: &str) -> Option<(&str, &str)> {
    let lines: Vec<_> = text.lines().map(str::trim).collect();
    let is_marker = |line: &str| line.ends_with("---");
    let is_value = |line: &str| !line.is_empty() && !line.contains(' ');
    let mut blocks = lines
        .windows(3)
        .filter(|block| is_marker(block[0]) && is_value(block[1]) && is_marker(block[2]));
    Some((blocks.next()?[1], blocks.next()?[1]))
}
