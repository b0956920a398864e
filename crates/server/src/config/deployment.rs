//! The settings for running behind a proxy or in a container.

use std::net::SocketAddr;
use std::time::Duration;

use gate::TrustedProxies;

use super::{ConfigError, Settings, value};

/// Longer than the 60 s for which nginx and AWS load balancers reuse an idle connection.
const KEEP_ALIVE: Duration = Duration::from_secs(75);

/// The settings as they were written.
#[derive(Clone, Debug)]
pub(crate) struct DeploymentSettings {
    /// The listener for health checks and metrics that other machines may use.
    pub(crate) metrics: Option<SocketAddr>,
    pub(crate) quic_backend_rate: u32,
    pub(super) http_backend_rate: u32,
    pub(super) keep_alive: Duration,
    pub(super) path_prefix: Option<String>,
    pub(super) trusted_proxies: Vec<String>,
    pub(super) webtransport: Option<String>,
}

impl Default for DeploymentSettings {
    fn default() -> Self {
        Self {
            metrics: None,
            quic_backend_rate: 0,
            http_backend_rate: 0,
            keep_alive: KEEP_ALIVE,
            path_prefix: None,
            trusted_proxies: Vec::new(),
            webtransport: None,
        }
    }
}

impl DeploymentSettings {
    /// The part that the HTTP listeners use.
    pub(crate) fn http(&self) -> Result<web::Deployment, ConfigError> {
        let mut http = web::Deployment::default();
        http.backend_rate_per_second = Some(self.http_backend_rate);
        http.keep_alive = self.keep_alive;
        http.path_prefix = self.path_prefix.as_deref().unwrap_or_default().parse()?;
        let proxies = self.trusted_proxies.iter().map(String::as_str);
        http.trusted_proxies = TrustedProxies::parse(proxies)?;
        Ok(http)
    }
}

impl Settings {
    /// The WebTransport settings, unless it is off.
    pub(crate) fn webtransport(&self) -> Result<Option<web::WebTransportConfig>, ConfigError> {
        let mut config = web::WebTransportConfig::default();
        config.is_certificate_trusted = self.certificate.is_some();
        let Some(text) = self.deployment.webtransport.as_deref() else {
            // A public UDP port would bypass a proxy or firewall that guards only HTTP. The HTTP
            // address does not reveal one: a container listens on all interfaces either way.
            return Ok(self.mark.ip().is_loopback().then_some(config));
        };
        match value::boolean(text) {
            Some(false) => return Ok(None),
            Some(true) => {}
            None => config.address = Some(text.parse()?),
        }
        Ok(Some(config))
    }

    /// Applies a configured general limit in place of the default of a more specific one.
    pub(crate) fn inherit_limits(&mut self) {
        let inherits = |section: &str, specific: &str, general: &str| {
            let is_set = |name| self.configured.contains(&format!("{section}.{name}"));
            is_set(general) && !is_set(specific)
        };
        let (backend, rate) = ("backend_rate_per_second", "rate_per_second");
        if inherits("limits.mark", backend, rate) {
            self.deployment.quic_backend_rate = self.limits.rate_per_second;
        }
        if inherits("limits.web", backend, rate) {
            self.deployment.http_backend_rate = self.web_limits.rate_per_second;
        }
        if inherits("limits.web", "keep_alive_timeout_ms", "head_timeout_ms") {
            self.deployment.keep_alive = self.web_limits.head_timeout;
        }
    }
}
