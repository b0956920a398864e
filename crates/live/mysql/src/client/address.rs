//! Parses a `mysql://` URL, with the parameters of the common drivers. No error quotes a value,
//! since a malformed URL can have a part of its password anywhere.

use std::collections::BTreeMap;
use std::path::PathBuf;

use mysql_async::{ClientIdentity, OptsBuilder, SslOpts};
use percent_encoding::percent_decode_str;
use url::Url;

const DEFAULT_PORT: u16 = 3306;

const MALFORMED: &str = "it must have the form mysql://USER:PASSWORD@HOST:PORT/DATABASE, with \
    any of `@ : / ? #` in the password percent-encoded";

/// Where the server is, and how to log in.
#[derive(Clone)]
pub(crate) struct Address {
    /// The host and the port, or the path of a socket.
    pub(crate) location: String,
    pub(crate) database: String,
    pub(super) options: OptsBuilder,
    pub(super) tls_mode: TlsMode,
    pub(super) tls: SslOpts,
}

/// The values of the `mysql` client's `--ssl-mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TlsMode {
    Disabled,
    Preferred,
    Required,
    /// Both `VERIFY_CA` and `VERIFY_IDENTITY`. The library always checks the host's name.
    Verified,
}

/// By name in lower case without `-` and `_`, since drivers differ in those.
struct Parameters(BTreeMap<String, String>);

impl Address {
    /// `default_password` applies if the URL has none.
    pub(crate) fn parse(text: &str, default_password: Option<String>) -> Result<Self, String> {
        // The URL standard requires a host after a user, which the URL of a socket omits.
        let url = Url::parse(text).or_else(|_| Url::parse(&text.replace("@/", "@localhost/")));
        let url = url.map_err(|_| MALFORMED)?;
        let database = decode(url.path().trim_start_matches('/'));
        if database.is_empty() || url.path().contains('@') || url.fragment().is_some() {
            return Err(MALFORMED.to_owned());
        }
        let mut parameters = Parameters::of(&url);
        let host = decode(url.host_str().unwrap_or("localhost"));
        let port = url.port().unwrap_or(DEFAULT_PORT);
        let socket = parameters.take(&["socket", "socketpath", "unixsocket"]);
        let socket = socket.or_else(|| host.starts_with('/').then(|| host.clone()));
        let user = parameters.take(&["user", "username"]);
        let password = parameters.take(&["password"]);
        let password = password.or_else(|| url.password().map(decode));
        let (tls_mode, tls) = parameters.take_tls()?;
        let options = OptsBuilder::default()
            .ip_or_hostname(host.trim_matches(['[', ']']))
            .tcp_port(port)
            .socket(socket.clone())
            .prefer_socket(false)
            .user(Some(user.unwrap_or_else(|| decode(url.username()))))
            .pass(password.or(default_password))
            .db_name(Some(&database));
        Ok(Self {
            tls_mode: match socket {
                Some(_) => TlsMode::Disabled,
                None => tls_mode,
            },
            location: socket.unwrap_or_else(|| format!("{host}:{port}")),
            database,
            options,
            tls,
        })
    }
}

impl Parameters {
    fn of(url: &Url) -> Self {
        let pairs = url.query().unwrap_or_default().split('&');
        let pairs = pairs.filter_map(|pair| pair.split_once('='));
        let normalize = |name: &str| decode(name).to_ascii_lowercase().replace(['-', '_'], "");
        let pairs = pairs.map(|(name, value)| (normalize(name), decode(value)));
        Self(pairs.filter(|(_, value)| !value.is_empty()).collect())
    }

    /// Removes all of `names`, and returns the value of the last one that is present.
    fn take(&mut self, names: &[&str]) -> Option<String> {
        let values = names.iter().map(|name| self.0.remove(*name));
        values.fold(None, |earlier, value| value.or(earlier))
    }

    /// Fails if it would ignore a parameter that can be meant to protect the connection.
    fn take_tls(&mut self) -> Result<(TlsMode, SslOpts), String> {
        let mut authority = self.take(&["sslca", "sslrootcert"]);
        let identity = match (self.take(&["sslcert"]), self.take(&["sslkey"])) {
            (Some(certificate), Some(key)) => Some(ClientIdentity::new(
                PathBuf::from(certificate).into(),
                PathBuf::from(key).into(),
            )),
            // Prisma names the authority so.
            (Some(certificate), None) if authority.is_none() => {
                authority = Some(certificate);
                None
            }
            (None, None) => None,
            _ => return Err("`ssl-cert` and `ssl-key` are needed together".to_owned()),
        };
        let checks = ["sslverifycert", "sslverifyidentity", "sslverifyservercert"];
        let is_on = |value: String| ["1", "true"].contains(&&*value.to_ascii_lowercase());
        let checks = checks.map(|name| self.take(&[name]).is_some_and(is_on));
        let mode = match self.take(&["usessl", "ssl", "tls", "sslaccept", "sslmode"]) {
            _ if checks.contains(&true) => TlsMode::Verified,
            Some(mode) => TlsMode::parse(&mode, authority.is_some())?,
            None if authority.is_some() => TlsMode::Verified,
            None if identity.is_some() => TlsMode::Required,
            None => TlsMode::Preferred,
        };
        self.take(&["sslcipher", "tlsciphersuites", "tlsversion"]);
        let is_about_tls = |name: &&String| name.starts_with("ssl") || name.starts_with("tls");
        if let Some(name) = self.0.keys().find(is_about_tls) {
            return Err(format!(
                "the parameter `{name}` is not supported; use `ssl-mode`, `ssl-ca`, `ssl-cert` \
                 and `ssl-key`"
            ));
        }
        let authority = authority.filter(|path| path != "system" && mode == TlsMode::Verified);
        let roots = Vec::from_iter(authority.map(|path| PathBuf::from(path).into()));
        let tls = SslOpts::default()
            .with_disable_built_in_roots(!roots.is_empty())
            .with_root_certs(roots)
            .with_client_identity(identity)
            .with_danger_accept_invalid_certs(mode != TlsMode::Verified);
        Ok((mode, tls))
    }
}

impl TlsMode {
    fn parse(value: &str, has_authority: bool) -> Result<Self, String> {
        let value = value.to_ascii_lowercase().replace(['-', '_', ' '], "");
        Ok(match &*value {
            "0" | "disable" | "disabled" | "false" => Self::Disabled,
            "allow" | "prefer" | "preferred" => Self::Preferred,
            "acceptinvalidcerts" | "skipverify" | r#"{"rejectunauthorized":false}"# => {
                Self::Required
            }
            "require" | "required" if !has_authority => Self::Required,
            "require" | "required" | "1" | "true" | "strict" => Self::Verified,
            "verifyca" | "verifyfull" | "verifyidentity" => Self::Verified,
            r#"{"rejectunauthorized":true}"# => Self::Verified,
            _ => {
                let modes = "DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY";
                return Err(format!("`ssl-mode` must be {modes}"));
            }
        })
    }
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use mysql_async::Opts;

    use super::*;

    #[test]
    fn the_parts_of_a_url_are_decoded() {
        let url = "mysql://a%40b:p%2Fw@[::1]:3307/my%20app?charset=utf8mb4&pool=5";
        let address = Address::parse(url, Some("other".into())).unwrap();
        let options = Opts::from(address.options);
        assert_eq!((options.user(), options.pass()), (Some("a@b"), Some("p/w")));
        assert_eq!(
            (options.ip_or_hostname(), options.tcp_port()),
            ("::1", 3307)
        );
        assert_eq!(address.database, "my app");

        let address = Address::parse("mysql://u@/d?unix_socket=/run/s", Some("p".into())).unwrap();
        assert_eq!(address.location, "/run/s");
        assert_eq!(Opts::from(address.options).pass(), Some("p"));
    }

    #[test]
    fn each_driver_has_its_own_way_to_ask_for_tls() {
        for (query, mode) in [
            ("", TlsMode::Preferred),
            ("ssl-mode=DISABLED", TlsMode::Disabled),
            ("ssl_mode=required", TlsMode::Required),
            ("tls=skip-verify", TlsMode::Required),
            ("sslmode=verify-full", TlsMode::Verified),
            ("ssl_ca=ca.pem", TlsMode::Verified),
            ("sslmode=require&sslrootcert=ca.pem", TlsMode::Verified),
            ("sslaccept=strict&sslcert=ca.pem", TlsMode::Verified),
            ("ssl_verify_cert=true", TlsMode::Verified),
            (r#"ssl={"rejectUnauthorized":true}"#, TlsMode::Verified),
        ] {
            let address = Address::parse(&format!("mysql://u@h/d?{query}"), None).unwrap();
            assert_eq!(address.tls_mode, mode, "{query}");
            let is_checked = !address.tls.accept_invalid_certs();
            assert_eq!(is_checked, mode == TlsMode::Verified, "{query}");
        }
    }

    #[test]
    fn an_error_quotes_no_part_of_the_password() {
        for url in [
            "mysql://u:12/secret@h/d",
            "mysql://u:12#secret@h/d",
            "mysql://u:12?secret@h/d",
            "mysql://u:secret@h",
            "mysql://u@h/d?ssl-mode=secret",
            "mysql://u@h/d?sslpassword=secret",
        ] {
            let error = Address::parse(url, None).err().unwrap();
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
