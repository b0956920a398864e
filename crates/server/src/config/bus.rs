//! The settings of the cluster's bus.

use std::path::PathBuf;

use ::bus::{Bus, Config};
use client::http::HttpUrl;

use super::{ConfigError, Secret};

/// `[bus]`, as it was written.
#[derive(Clone, Debug)]
pub(crate) struct BusSettings {
    pub(super) url: Option<Secret>,
    pub(super) name: String,
    pub(super) monitor_urls: Vec<String>,
    pub(super) assumes_sync_always: bool,
    pub(super) replicas: Option<u64>,
    pub(super) shard_bytes: Option<u64>,
    pub(super) storage_bytes: Option<u64>,
    pub(super) creds: Option<PathBuf>,
    pub(super) nkey: Option<PathBuf>,
    pub(super) tlsca: Option<PathBuf>,
    pub(super) tlscert: Option<PathBuf>,
    pub(super) tlskey: Option<PathBuf>,
}

impl Default for BusSettings {
    fn default() -> Self {
        Self {
            url: None,
            name: "tidings".to_owned(),
            monitor_urls: Vec::new(),
            assumes_sync_always: false,
            replicas: None,
            shard_bytes: None,
            storage_bytes: None,
            creds: None,
            nkey: None,
            tlsca: None,
            tlscert: None,
            tlskey: None,
        }
    }
}

impl BusSettings {
    /// True if this node is part of a cluster.
    pub(crate) const fn is_enabled(&self) -> bool {
        self.url.is_some()
    }

    /// The monitoring URL of each NATS server.
    pub(crate) fn monitor_urls(&self) -> Result<Vec<HttpUrl>, ConfigError> {
        let urls: Result<_, _> = self
            .monitor_urls
            .iter()
            .map(|url| url.parse::<HttpUrl>())
            .collect();
        urls.map_err(|error| ConfigError::Bus(format!("bus.monitor_urls: {error}")))
    }

    /// Why no node starts, if nothing says whether NATS syncs its writes.
    pub(super) fn refusal(&self) -> Option<String> {
        let is_known = self.assumes_sync_always || !self.monitor_urls.is_empty();
        (self.is_enabled() && !is_known).then(|| {
            "NATS loses acknowledged writes in a power cut unless it has `sync_interval: always`, \
             which its clients cannot see; in [bus], list each server's monitoring port, as in \
             `monitor_urls = [\"http://nats1:8222\"]`, or add `assume_sync_always = true`"
                .to_owned()
        })
    }

    /// The checked configuration, if there is a bus.
    pub(crate) fn config(&self) -> Result<Option<Config>, ConfigError> {
        let Some(url) = self.url.as_ref().filter(|_| self.is_enabled()) else {
            return Ok(None);
        };
        let file = |path: &Option<PathBuf>, variable| {
            let inherited = std::env::var_os(variable).filter(|it| !it.is_empty());
            path.clone().or_else(|| inherited.map(PathBuf::from))
        };
        let certificate = file(&self.tlscert, "NATS_CERT");
        let key = file(&self.tlskey, "NATS_KEY");
        if certificate.is_some() != key.is_some() {
            let rule = "bus.tlscert and bus.tlskey must be set together";
            return Err(ConfigError::Bus(rule.into()));
        }
        let config = Config {
            url: url.as_str().to_owned(),
            name: self.name.clone(),
            replicas: self.replicas.map(|count| count as usize),
            shard_bytes: self.shard_bytes,
            storage_bytes: self.storage_bytes,
            creds: file(&self.creds, "NATS_CREDS"),
            nkey: file(&self.nkey, "NATS_NKEY"),
            tlsca: file(&self.tlsca, "NATS_CA"),
            tlscert: certificate.zip(key),
        };
        match config.check() {
            Ok(()) => Ok(Some(config)),
            Err(error) => Err(ConfigError::Bus(error.to_string())),
        }
    }

    /// Connects to the bus, if there is one.
    pub(crate) async fn connect(&self) -> anyhow::Result<Option<Bus>> {
        let Some(config) = self.config()? else {
            return Ok(None);
        };
        let bus = Bus::connect(&config).await?;
        let (cluster, node, replicas) = (bus.name(), bus.node(), bus.replicas());
        tracing::info!(cluster, node, replicas, "connected to NATS");
        Ok(Some(bus))
    }
}
