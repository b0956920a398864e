//! A line chart of the stored series, with one panel per resource.

use std::fmt::Write as _;

use super::resources::{POINTS, RESOURCES, point_name};

const COLUMNS: usize = 4;
const PLOT_WIDTH: f64 = 150.0;
const PLOT_HEIGHT: f64 = 80.0;

/// The SVG. `figure` looks up a value of the part by name; returns `None` if one is missing.
pub(crate) fn svg(figure: impl Fn(&str) -> Option<f64>) -> Option<String> {
    let minutes = figure("duration")?;
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"720\" height=\"494\" \
         viewBox=\"0 0 720 494\" font-family=\"sans-serif\" font-size=\"13\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n\
         <text x=\"12\" y=\"24\" font-size=\"16\" font-weight=\"bold\">\
         Do memory, descriptors and disk use level off?</text>\n\
         <text x=\"12\" y=\"44\" fill=\"#555\">\
         Peaks over {minutes} minutes of writes and client churn. Each axis starts at zero.\
         </text>\n"
    );
    for (index, (name, unit)) in RESOURCES.into_iter().enumerate() {
        let values = (1..=POINTS).map(|point| figure(&point_name(name, point)));
        let values = values.collect::<Option<Vec<_>>>()?;
        let peak = values.iter().copied().fold(f64::MIN_POSITIVE, f64::max);
        let points = (1..).zip(values).map(|(point, value)| {
            let x = PLOT_WIDTH * f64::from(point) / f64::from(POINTS);
            format!("{x:.1},{:.1}", PLOT_HEIGHT * (1.0 - value / peak))
        });
        let points = points.collect::<Vec<_>>().join(" ");
        let (left, top) = (12 + index % COLUMNS * 178, 102 + index / COLUMNS * 144);
        let _infallible = writeln!(
            svg,
            "<g transform=\"translate({left} {top})\"><text y=\"-24\">{name}</text>\
             <path d=\"M0 0V{PLOT_HEIGHT}H{PLOT_WIDTH}\" fill=\"none\" stroke=\"#aaa\"/>\
             <polyline points=\"{points}\" fill=\"none\" stroke=\"#3b6ea5\" stroke-width=\"2\"/>\
             <g fill=\"#555\" font-size=\"11\"><text y=\"-7\">{peak:.0} {unit}</text>\
             <text x=\"{PLOT_WIDTH}\" y=\"{}\" text-anchor=\"end\">{minutes} min</text></g></g>",
            PLOT_HEIGHT + 14.0
        );
    }
    Some(svg + "</svg>\n")
}
