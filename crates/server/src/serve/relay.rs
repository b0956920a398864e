//! `tidings relay`: a server whose documents and permissions come from another server.

use anyhow::Context;
use auth::Authority;
use clap::Args;
use relay::{Config, Relay};

use super::{FrontFlags, ServeArgs};
use crate::config::{Flag, Settings};

/// Arguments of `tidings relay`.
#[derive(Args, Debug)]
pub(crate) struct RelayArgs {
    /// URL of the origin or of another relay, such as mark://origin.example:6309.
    #[arg(long, value_name = "URL", env = "TIDINGS_RELAY_UPSTREAM")]
    upstream: String,
    /// Token from `tidings token add --relay` on the origin; prefer TIDINGS_RELAY_TOKEN.
    #[arg(long, value_name = "TOKEN")]
    token: Option<String>,
    /// Skip verification of the upstream certificate. By default, an untrusted certificate is
    /// pinned on first use.
    #[arg(long)]
    insecure: bool,
    #[command(flatten)]
    serve: ServeArgs,
}

/// Runs a relay until it is stopped.
pub(crate) fn run_relay(args: &RelayArgs) -> anyhow::Result<()> {
    let flags = || {
        vec![
            Flag::new("--upstream", "relay.upstream", Some(&args.upstream)),
            Flag::new("--token", "relay.token", args.token.as_deref()),
            Flag::new(
                "--insecure",
                "relay.insecure",
                args.insecure.then_some("true"),
            ),
        ]
    };
    super::run_with(&args.serve, &FrontFlags::default(), &flags, None)
}

/// Returns the permissions of a relay, which are empty until it connects.
pub(super) fn authority(settings: &Settings) -> Authority {
    if settings.tokens_path().exists() {
        tracing::warn!("a relay ignores its own tokens file; manage tokens on the origin");
    }
    Authority::for_relay(settings.dev == Some(true))
}

/// Connects to the upstream server. Cancel-safe.
pub(super) async fn connect(config: Config, authority: &Authority) -> anyhow::Result<Relay> {
    let upstream = config.upstream.clone();
    tracing::info!(%upstream, "connecting to the upstream server");
    let connected = Relay::connect(config, authority.clone()).await;
    connected.with_context(|| format!("follow mark://{upstream} (`--upstream`)"))
}
