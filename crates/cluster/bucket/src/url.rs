//! Bucket URLs and the clients for them.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, RetryConfig};

use crate::{Bucket, Error};

/// `s3://`, `gs://` or `az://`, a bucket name and an optional prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketUrl {
    scheme: String,
    name: String,
    prefix: Path,
}

impl BucketUrl {
    /// Creates a client from the provider's `AWS_*`, `GOOGLE_*` or `AZURE_*` environment variables.
    /// Sends no request.
    pub fn connect(&self) -> Result<Bucket, Error> {
        match self.scheme.as_str() {
            "az" => check_environment::<AzureConfigKey>("AZURE_")?,
            "gs" => check_environment::<GoogleConfigKey>("GOOGLE_")?,
            _ => check_environment::<AmazonS3ConfigKey>("AWS_")?,
        }
        // `Bucket` retries and sets the deadlines, because a commit must see each of its failures.
        let retry = RetryConfig {
            max_retries: 0,
            ..RetryConfig::default()
        };
        macro_rules! build {
            ($builder:expr) => {{
                // The default endpoints use HTTPS, so plain HTTP is always an explicit choice.
                let builder = $builder.with_config("allow_http".parse()?, "true");
                let builder = builder.with_config("timeout".parse()?, "1h");
                let store = builder.with_retry(retry).build()?;
                Arc::new(PrefixStore::new(store, self.prefix.clone())) as Arc<dyn ObjectStore>
            }};
        }
        Ok(Bucket::new(match self.scheme.as_str() {
            "az" => build!(MicrosoftAzureBuilder::from_env().with_container_name(&self.name)),
            "gs" => build!(GoogleCloudStorageBuilder::from_env().with_bucket_name(&self.name)),
            _ => build!(AmazonS3Builder::from_env().with_bucket_name(&self.name)),
        }))
    }
}

/// Rejects the values on which the client would panic when it builds a request.
fn check_environment<Key: FromStr>(prefix: &str) -> Result<(), Error> {
    for (name, value) in std::env::vars_os() {
        let (name, value) = (name.to_string_lossy(), value.to_string_lossy());
        if !name.starts_with(prefix) || name.to_lowercase().parse::<Key>().is_err() {
            continue;
        }
        let is_endpoint = name.contains("ENDPOINT") && !name.contains("_USE_");
        let is_json = value.trim_start().starts_with('{');
        let problem = if value.contains(char::is_control) && !is_json {
            "contains a line break or another control character"
        } else if (is_endpoint || name.ends_with("REGION")) && value.contains([' ', '"']) {
            "contains a space or a quotation mark"
        } else if is_endpoint && !value.starts_with("http://") && !value.starts_with("https://") {
            "must start with http:// or https://"
        } else {
            continue;
        };
        return Err(Error::Environment(name.into_owned(), problem));
    }
    Ok(())
}

impl FromStr for BucketUrl {
    type Err = Error;

    /// An error never repeats the text, which may contain credentials.
    fn from_str(text: &str) -> Result<Self, Error> {
        let Some((scheme @ ("az" | "gs" | "s3"), rest)) = text.trim().split_once("://") else {
            let problem = "unknown scheme; for MinIO or another provider, use s3:// and set \
                           AWS_ENDPOINT_URL";
            return Err(Error::Url(problem));
        };
        let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if rest.contains(['@', '?']) || name.contains(':') {
            let problem = "credentials, endpoint and options belong in environment variables";
            return Err(Error::Url(problem));
        }
        let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if name.is_empty() || !name.bytes().all(is_valid) {
            return Err(Error::Url("invalid bucket name"));
        }
        Ok(Self {
            scheme: scheme.to_owned(),
            name: name.to_owned(),
            prefix: Path::parse(prefix).map_err(|_| Error::Url("invalid prefix"))?,
        })
    }
}

impl fmt::Display for BucketUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}/{}", self.scheme, self.name, self.prefix)
    }
}
