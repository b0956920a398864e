//! `tidings search`: searches the text of documents.

use std::time::Duration;

use clap::Args;
use client::http::escaped;
use hyper::Request;
use serde::{Deserialize, Serialize};
use wire::DocPath;

use super::connect::Connection;
use super::failure::Failure;
use super::lookup::warn_cut_off;
use super::output::Output;
use super::query::RESPONSE_LEN_MAX;
use super::source::parse_path;
use crate::stderr::say;

/// How often the search is repeated while the server builds its index.
const INDEXING_INTERVAL: Duration = Duration::from_secs(1);

/// About two minutes, after which the command prints what it has and fails.
const ATTEMPTS_MAX: usize = 120;

/// Arguments of `tidings search`.
#[derive(Args, Debug)]
pub struct SearchArgs {
    /// Words, prefixes* and '"phrases"', regardless of case and accents. Documents with more and
    /// rarer words come first.
    #[arg(required = true)]
    words: Vec<String>,
    /// Only documents with this tag; repeat it or use commas to require several.
    #[arg(long = "tag", value_name = "TAG", value_delimiter = ',')]
    tags: Vec<String>,
    /// Only documents below this directory.
    #[arg(long = "in", value_name = "PREFIX", default_value = "/", value_parser = parse_path)]
    folder: DocPath,
    /// Maximum number of results.
    #[arg(long, value_name = "N", default_value_t = 10)]
    limit: u32,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Deserialize)]
struct Response {
    complete: bool,
    indexing: bool,
    matches: Vec<Hit>,
}

#[derive(Deserialize, Serialize)]
struct Hit {
    path: String,
    title: String,
    tags: Vec<String>,
    excerpt: String,
}

pub(super) async fn run(args: &SearchArgs) -> Result<(), Failure> {
    let server = args.connection.web().await?;
    let target = args.target();
    let mut attempts = 0;
    let response = loop {
        let body = server.call(&target, Request::get("/"), "", RESPONSE_LEN_MAX);
        let body = body.await.map_err(|error| args.explain(error.into()))?;
        let response: Response = serde_json::from_slice(&body)?;
        attempts += 1;
        if !response.indexing || attempts == ATTEMPTS_MAX {
            break response;
        }
        if attempts == 1 {
            say!("tidings: waiting for the server to build its search index");
        }
        tokio::time::sleep(INDEXING_INTERVAL).await;
    };
    let mut output = Output::new(args.connection.json);
    for hit in &response.matches {
        output.line(hit, &[&hit.path, &hit.title, &hit.excerpt])?;
    }
    if response.indexing {
        let failure = Failure::no("the search index is incomplete, so results may be missing");
        return Err(failure.fix("try again later, or look for errors in the server's log"));
    }
    if !response.complete {
        warn_cut_off(response.matches.len());
    }
    Ok(())
}

impl SearchArgs {
    fn explain(&self, failure: Failure) -> Failure {
        if failure.is_unauthorised() && self.folder == DocPath::root() {
            return failure.also("if the token reads only one directory, name that with --in");
        }
        failure
    }

    fn target(&self) -> String {
        let words = escaped(&self.words.join(" "));
        let folder = escaped(self.folder.as_str());
        let tags = self.tags.iter().map(|tag| format!("&tag={}", escaped(tag)));
        let tags = String::from_iter(tags);
        format!(
            "/v1/search?q={words}&in={folder}&limit={}{tags}",
            self.limit
        )
    }
}
