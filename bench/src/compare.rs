//! Fan-out CPU and idle memory of two builds in one run, to detect regressions.

use std::path::Path;

use anyhow::ensure;

use crate::push::{self, Pushed, Shape};
use crate::report::{Figure, Section};
use crate::tongue::Tongue;
use crate::web::Ours;

/// Each round starts both servers afresh, in alternating order. The mean is reported.
const ROUNDS: usize = 4;

const TOLERANCE: f64 = 1.05;

pub(crate) fn compare(
    binaries: [&Path; 2],
    shape: Shape,
    progress: &dyn Fn(&str),
) -> anyhow::Result<Section> {
    // Ten events a round vary by more than the tolerance, even between copies of one build.
    let per_second = shape.per_second * 4;
    let shape = Shape {
        per_second,
        ..shape
    };
    let mut figures = Vec::new();
    for (name, protocol, is_tls) in [
        ("SSE", Tongue::Sse, false),
        ("WebSocket", Tongue::Socket, false),
        ("held stream", Tongue::Held, false),
        ("SSE over TLS", Tongue::Sse, true),
        ("WebSocket over TLS", Tongue::Socket, true),
    ] {
        progress(name);
        let mut results = [Vec::new(), Vec::new()];
        for round in 0..ROUNDS {
            let order = [round % 2, 1 - round % 2];
            let first = Ours::start(binaries[order[0]], is_tls)?;
            let second = Ours::start(binaries[order[1]], is_tls)?;
            let subjects = [&first.subject(protocol)?, &second.subject(protocol)?];
            for (build, result) in order.into_iter().zip(push::race(&subjects, shape)?) {
                ensure!(result.delivered >= 1.0, "{name}: events were lost");
                results[build].push(result);
            }
        }
        let mut add = |measure: &str, unit, value: fn(&Pushed) -> f64| {
            let total = |rounds: &Vec<Pushed>| rounds.iter().map(value).sum::<f64>();
            let [ours, baseline] = results.each_ref().map(|it| total(it) / ROUNDS as f64);
            let figure = Figure::new(format!("{name}, {measure}"), unit, ours);
            figures.push(figure.floor(baseline).aim(baseline * TOLERANCE));
        };
        add("CPU per copy", "µs", |it| {
            it.cpu_per_copy.as_secs_f64() * 1e6
        });
        add("idle memory", "KiB", |it| it.idle_kib);
    }
    Ok(Section {
        title: "Comparison with a baseline build, shown as the floor",
        file: "compare",
        figures,
    })
}
