//! One write at an origin to many watches on its relay, beside a single server and the QUIC
//! library alone.

use std::path::Path;

use tempfile::TempDir;
use testkit::process::ServerProcess;

use super::{Bench, Extent, MILLIS, Server, limits, millis};
use crate::load::Dialer;
use crate::report::{Figure, Section};

pub(crate) async fn measure(binary: &Path, extent: Extent) -> anyhow::Result<Section> {
    let mut figures = Vec::new();
    for fan_out in extent.fan_outs {
        let origin = Bench::start(binary)?;
        let relay = start_relay(binary, &origin)?;
        let single = Bench::start(binary)?;
        let bare = Bench::bare()?;
        let pairs = [(&origin, &relay), (&single, &single), (&bare, &bare)];
        let [relayed, direct, library] = fan_out.race(pairs).await?;
        let name = |measure| format!("{} watches, {measure}", fan_out.watchers);
        let direct_p99_ms = direct.ages.p99().as_secs_f64() * MILLIS;
        let p99 = |measure| millis(name(measure), relayed.ages.p99());
        figures.extend([
            millis(name("p50"), relayed.ages.p50()).floor_of(direct.ages.p50()),
            p99("p99").floor(direct_p99_ms).aim(1.1 * direct_p99_ms),
            p99("p99 beside the library alone").floor_of(library.ages.p99()),
            Figure::new(name("relay CPU per delivery"), "µs", relayed.cpu_micros)
                .floor(library.cpu_micros),
            Figure::new(name("relay memory per watch"), "KiB", relayed.watch_kib),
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
