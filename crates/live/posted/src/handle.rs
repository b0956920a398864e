//! Seals and opens handles. `docs/formats.md` has their layout.

use auth::Identity;
use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rows::config::{Config, Secret};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use source::{Code, Fault};
use sql::Settings;

use crate::packing::{PackedList, deflate, inflate, to_json};
use crate::statement::Statement;

/// The format of new handles. Each earlier one has a subset of its members.
const FORMAT: u8 = 3;
/// The format of those with a gate. A server that would ignore the gate cannot open them.
const GATED_FORMAT: u8 = 4;

/// With its prefix, a handle fits the longest scope that a WebSocket accepts.
pub(crate) const HANDLE_LEN_MAX: usize = 16_000;

/// The size of a request for a handle.
pub const LIVE_REQUEST_BYTES_MAX: usize = 256 << 10;

/// Which result of a statement a handle grants, to whom, and for how long.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Grant {
    pub(crate) params: Vec<Json>,
    /// What row-level security sees.
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    pub(crate) claims: Map<String, Json>,
    /// The connection's settings that the statement reads. It is `Some` whenever the statement
    /// has a `connection`. Since format 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) settings: Option<Settings>,
    /// A [digest](rows::planning::resolution) of the tables that the statement's names stood for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) tables: Option<u64>,
    /// `None` if it is public.
    pub(crate) user: Option<String>,
    /// `None` if it is for every tenant. Since format 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) tenant: Option<String>,
    /// In seconds since 1970.
    pub(crate) expires: i64,
    /// The hash of the token that asked for it, or `None` in development mode.
    pub(crate) issuer: Option<String>,
    /// What the console calls the statement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    /// The handle of the statement that must have a row. Since format 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) gate: Option<String>,
}

impl Grant {
    /// Who can subscribe. A part that is `None` admits everyone.
    pub(crate) fn audience(&self) -> Identity {
        Identity {
            subject: self.user.clone(),
            tenant: self.tenant.clone(),
        }
    }
}

/// The secrets that open handles, of which the first seals new ones. Fails if handles are off.
pub(crate) fn secrets(config: &Config) -> Result<Vec<Secret>, Fault> {
    let mut secrets = config.handle_secrets.clone();
    if secrets.is_empty() {
        secrets.extend(config.default_secret.clone());
    }
    if secrets.is_empty() || config.live_tables.is_empty() {
        let detail = "posting SQL is off; list the tables that it can read in `live.tables`";
        return Err(Fault::detailed(Code::NotFound, detail));
    }
    Ok(secrets)
}

/// A key for handles.
#[derive(Debug)]
pub struct HandleKey {
    cipher: LessSafeKey,
}

impl HandleKey {
    /// Servers with the same `secret` accept each other's handles.
    pub fn new(secret: &Secret) -> Self {
        let key = UnboundKey::new(&AES_256_GCM_SIV, secret.derive("handles").as_bytes());
        Self {
            cipher: LessSafeKey::new(key.expect("the key has 256 bits")),
        }
    }

    pub(crate) fn seal(&self, statement: &Statement, grant: &Grant) -> String {
        let mut grant = grant.clone();
        let mut contents = Vec::new();
        deflate(statement, &mut contents);
        for index in statement.lists() {
            deflate(&PackedList::from(grant.params[index].take()), &mut contents);
        }
        contents.extend(to_json(&grant));
        let format = grant.gate.map_or(FORMAT, |_| GATED_FORMAT);
        self.encrypt(format, contents)
    }

    /// Returns `None` unless this key has sealed exactly this text.
    pub(crate) fn open(&self, handle: &str) -> Option<(Statement, Grant)> {
        let mut bytes = URL_SAFE_NO_PAD.decode(handle).ok()?;
        let (&mut format, rest) = bytes.split_first_mut()?;
        if !(1..=GATED_FORMAT).contains(&format) {
            return None;
        }
        let (nonce, sealed) = rest.split_first_chunk_mut::<NONCE_LEN>()?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let mut contents = &*self
            .cipher
            .open_in_place(nonce, Aad::from([format]), sealed)
            .ok()?;
        let statement: Statement = inflate(&mut contents)?;
        let lists = statement.lists().map(|_| inflate(&mut contents));
        let lists: Vec<PackedList> = lists.collect::<Option<_>>()?;
        let mut grant: Grant = serde_json::from_slice(contents).ok()?;
        for (index, list) in statement.lists().zip(lists) {
            *grant.params.get_mut(index)? = list.into();
        }
        Some((statement, grant))
    }

    fn encrypt(&self, format: u8, mut contents: Vec<u8>) -> String {
        let mut nonce = [0; NONCE_LEN];
        getrandom::fill(&mut nonce).expect("the system provides random numbers");
        self.cipher
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from([format]),
                &mut contents,
            )
            .expect("a request is far below the cipher's limit");
        URL_SAFE_NO_PAD.encode([&[format][..], &nonce, &contents].concat())
    }

    /// For the fuzzer: opens `input` as a handle, and as the contents of a valid one.
    #[doc(hidden)]
    pub fn fuzz(&self, input: &[u8]) {
        assert_eq!(self.open(&String::from_utf8_lossy(input)), None);
        assert_eq!(self.open(&URL_SAFE_NO_PAD.encode(input)), None);
        if let Some((statement, grant)) = self.open(&self.encrypt(FORMAT, input.to_vec())) {
            let reopened = self.open(&self.seal(&statement, &grant));
            assert_eq!(reopened.map(|(statement, _)| statement), Some(statement));
        }
    }
}

#[cfg(test)]
mod tests {
    use database::identity::Digest;
    use proptest::prelude::*;
    use proptest::sample::Index;
    use serde_json::{from_value, json};
    use sql::ParamClass;
    use wire::ContentHash;

    use super::*;

    const SECRET: &str = "the secret of the handle fixture";
    const FORMAT_1: &str = include_str!("../testdata/handle-1.txt");
    const FORMAT_2: &str = include_str!("../testdata/handle-2.txt");
    const FORMAT_3: &str = include_str!("../testdata/handle-3.txt");
    const FORMAT_4: &str = include_str!("../testdata/handle-4.txt");
    const WITH_CONNECTION: &str = include_str!("../testdata/handle-2-connection.txt");

    fn contents() -> (Statement, Grant) {
        let params = vec![
            json!(null),
            json!(0),
            json!(7),
            json!(0.5),
            json!("é"),
            json!({"$bytes": "AA=="}),
        ];
        let statement = Statement {
            sql: "select $1, $2, $3, $4, $5, $6".into(),
            params: params.iter().map(ParamClass::of).collect(),
            key: Some(vec!["0".into()]),
            refresh_ms: Some(60_000),
            search_path: vec!["app".into()],
            role: Some("authenticated".into()),
            connection: None,
            substitutions: Vec::new(),
            recorded: None,
        };
        let grant = Grant {
            params,
            claims: Map::from_iter([("sub".into(), json!("7"))]),
            user: Some("7".into()),
            settings: None,
            tables: None,
            tenant: None,
            expires: 1_800_000_000,
            issuer: Some(ContentHash::of(b"token").hex()),
            name: None,
            gate: None,
        };
        (statement, grant)
    }

    #[test]
    fn the_first_format_opens_with_its_key_alone() {
        assert_eq!(
            HandleKey::new(&Secret::new(SECRET)).open(FORMAT_1.trim()),
            Some(contents())
        );
        assert_eq!(
            HandleKey::new(&Secret::new("another")).open(FORMAT_1.trim()),
            None
        );
    }

    #[test]
    fn the_second_format_keeps_a_tenant() {
        let (_, grant) = HandleKey::new(&Secret::new(SECRET))
            .open(FORMAT_2.trim())
            .unwrap();
        assert_eq!(grant.audience().to_string(), "tenant 4 acme subject 7");
    }

    #[test]
    fn the_second_format_keeps_the_state_of_a_connection() {
        let key = HandleKey::new(&Secret::new(SECRET));
        let (statement, grant) = key.open(WITH_CONNECTION.trim()).unwrap();
        let settings = json!({ "default_text_search_config": "pg_catalog.simple" });
        assert_eq!(
            json!(statement.connection),
            json!({ "role": "member", "search_path": ["public"], "settings": settings })
        );
        assert_eq!(json!(grant.settings), json!({ "app.tenant": "a" }));
        let tables = Digest::new().string(r#""public"."notes""#).finish();
        assert_eq!(grant.tables, Some(tables));
    }

    #[test]
    fn the_third_format_has_a_form_and_its_lists() {
        let (statement, grant) = HandleKey::new(&Secret::new(SECRET))
            .open(FORMAT_3.trim())
            .unwrap();
        let sql = "select id from tasks where id in ($1) and title in ($2) and team = $3";
        assert_eq!(statement.sql, sql);
        let substitutions = json!([
            { "list": "comma" },
            { "literal": "string", "list": "comma" },
            { "literal": "integer" },
        ]);
        assert_eq!(json!(statement.substitutions), substitutions);
        let ids = Vec::from_iter(1..=5_000);
        assert_eq!(json!(grant.params), json!([ids, ["a", "b"], 1]));
        assert_eq!(grant.name.as_deref(), Some("GET /tasks"));
    }

    #[test]
    fn the_fourth_format_has_a_gate() {
        let key = HandleKey::new(&Secret::new(SECRET));
        let (_, grant) = key.open(FORMAT_4.trim()).unwrap();
        let (gate, gate_grant) = key.open(&grant.gate.unwrap()).unwrap();
        assert!(gate.sql.contains("from members where user_id = ?"));
        assert_eq!(gate_grant.params, [json!(7)]);
    }

    proptest! {
        #[test]
        fn only_an_intact_handle_opens(
            place: Index,
            byte: u8,
            real in -1e30..1e30,
            list in prop_oneof![
                any::<Vec<i64>>().prop_map(Json::from),
                any::<Vec<i32>>().prop_map(|list| list.into_iter().map(f64::from).collect()),
                any::<Vec<String>>().prop_map(Json::from),
            ],
            has_list: bool,
        ) {
            let key = HandleKey::new(&Secret::new(SECRET));
            let (mut statement, mut grant) = contents();
            grant.params.push(json!(real));
            if has_list {
                statement.substitutions = vec![from_value(json!({ "list": "comma" })).unwrap()];
                grant.params[0] = json!(list);
            }
            let mut plain = Vec::new();
            deflate(&statement, &mut plain);
            if has_list {
                deflate(&PackedList::from(json!(list)), &mut plain);
            }
            plain.extend(to_json(&grant));
            *place.get_mut(&mut plain) = byte;
            key.fuzz(&plain);

            let handle = key.seal(&statement, &grant);
            assert_eq!(key.open(&handle), Some((statement, grant)));
            assert_eq!(key.open(&handle[..place.index(handle.len())]), None);
            let mut altered = handle.clone().into_bytes();
            *place.get_mut(&mut altered) = byte;
            let altered = String::from_utf8_lossy(&altered);
            assert_eq!(key.open(&altered).is_some(), altered == handle);
        }
    }
}
