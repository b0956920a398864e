//! One write at an origin to many watches on its relay.

use std::path::Path;

use tempfile::TempDir;
use testkit::process::ServerProcess;

use super::{Bench, Extent, Server, limits, millis};
use crate::load::Dialer;
use crate::report::{Figure, Section};

pub(crate) async fn measure(binary: &Path, extent: Extent) -> anyhow::Result<Section> {
    let mut figures = Vec::new();
    for fan_out in extent.fan_outs {
        let origin = Bench::start(binary)?;
        let relay = start_relay(binary, &origin)?;
        let delivered = fan_out.run_through(&origin, &relay).await?;
        let name = |measure| format!("{} watches, {measure}", fan_out.watchers);
        figures.extend([
            millis(name("p50"), delivered.ages.p50()),
            millis(name("p99"), delivered.ages.p99()).aim(500.0),
            Figure::new(name("relay CPU per delivery"), "µs", delivered.cpu_micros),
            Figure::new(name("relay memory per watch"), "KiB", delivered.watch_kib),
        ]);
    }
    Ok(Section {
        title: "A write at the origin to many watches on a relay",
        file: "relay",
        figures,
    })
}

fn start_relay(binary: &Path, origin: &Bench) -> anyhow::Result<Bench> {
    let Server::Tidings(upstream) = &origin.server else {
        anyhow::bail!("a relay needs a Tidings origin");
    };
    let data = TempDir::new()?;
    let (world, config, url) = (
        data.path().join("world"),
        limits(data.path())?,
        upstream.url(),
    );
    let flags = [
        "--dev",
        "--config",
        &config,
        "--upstream",
        &url,
        "--insecure",
    ];
    let mut relay = ServerProcess::new(&binary.to_string_lossy(), &world, &flags, &[]).into_relay();
    relay.restart();
    Ok(Bench {
        dialer: Dialer::new(relay.mark(), &world, None)?,
        server: Server::Tidings(Box::new(relay)),
        data,
    })
}
