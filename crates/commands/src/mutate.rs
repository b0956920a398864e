//! `tidings mutate`: runs a declared mutation through a server.

use std::collections::BTreeMap;

use clap::Args;
use client::http::escaped;
use hyper::Request;
use hyper::header::CONTENT_TYPE;
use serde::Deserialize;
use serde_json::value::{RawValue, to_raw_value};

use super::connect::{Connection, DevUser};
use super::failure::Failure;
use super::output::Output;
use super::query::{RESPONSE_LEN_MAX, parse_param};

/// Arguments of `tidings mutate`.
#[derive(Args, Debug)]
pub struct MutateArgs {
    /// Name of a declared mutation.
    name: String,
    /// Parameters. Use NAME:=JSON for a JSON value, such as owner:=null.
    #[arg(value_name = "NAME=VALUE", value_parser = parse_param)]
    params: Vec<(String, String)>,
    /// Repeating the command with the same key does not repeat the write [default: random].
    #[arg(long, value_name = "KEY")]
    idempotency_key: Option<String>,
    #[command(flatten)]
    user: DevUser,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Deserialize)]
struct Response {
    cursor: Option<String>,
    records: BTreeMap<String, Vec<Changed>>,
    result: Option<Box<RawValue>>,
}

#[derive(Deserialize)]
struct Changed {
    key: Box<RawValue>,
    row: Box<RawValue>,
}

pub(super) async fn run(args: &MutateArgs) -> Result<(), Failure> {
    let server = args.user.sign_in(args.connection.web().await?);
    let key = match &args.idempotency_key {
        Some(key) => key.clone(),
        None => format!("{:016x}", getrandom::u64().map_err(Failure::no)?),
    };
    let path = format!("/v1/mutations/{}", escaped(&args.name));
    let request = Request::post("/")
        .header(CONTENT_TYPE, "application/json")
        .header("idempotency-key", &key);
    let sent = server
        .call(&path, request, args.body()?, RESPONSE_LEN_MAX)
        .await;
    let body = sent.map_err(|error| match error.is_transient() {
        true => Failure::from(error).also(format!("to retry safely, add --idempotency-key {key}")),
        false => error.into(),
    })?;
    let mut output = Output::new(args.connection.json);
    if output.is_json() {
        return output.line(&serde_json::from_slice::<&RawValue>(&body)?, &[]);
    }
    let response: Response = serde_json::from_slice(&body)?;
    output.line(&(), &[response.cursor.as_deref().unwrap_or_default()])?;
    for (entity, records) in &response.records {
        for record in records {
            output.line(&(), &[entity, record.key.get(), record.row.get()])?;
        }
    }
    response
        .result
        .map_or(Ok(()), |result| output.line(&(), &[result.get()]))
}

impl MutateArgs {
    fn body(&self) -> Result<Vec<u8>, Failure> {
        let mut params = BTreeMap::new();
        for (name, value) in &self.params {
            let (name, value) = match name.strip_suffix(':') {
                Some(name) => (name, serde_json::from_str(value)),
                None => (name.as_str(), to_raw_value(value)),
            };
            let value =
                value.map_err(|it| Failure::usage(format!("`{name}` is not JSON: {it}")))?;
            if params.insert(name, value).is_some() {
                return Err(Failure::usage(format!("parameter `{name}` is given twice")));
            }
        }
        Ok(serde_json::to_vec(&params)?)
    }
}
