//! Horizontal bar charts as SVG, on a linear axis that starts at zero.

use std::fmt::Write as _;

const WIDTH: f64 = 720.0;
const HEADER_HEIGHT: f64 = 58.0;
const ROW_HEIGHT: f64 = 26.0;
const LABEL_WIDTH: f64 = 240.0;
/// Room after the longest bar for its value.
const VALUE_WIDTH: f64 = 100.0;

/// One labelled bar.
#[derive(Debug)]
pub(crate) struct Bar<'a> {
    /// Bars whose label starts with `Tidings` are highlighted.
    pub(crate) label: &'a str,
    pub(crate) value: f64,
    /// The value as it is shown.
    pub(crate) text: String,
}

pub(crate) fn bars(title: &str, subtitle: &str, bars: &[Bar<'_>]) -> String {
    let height = HEADER_HEIGHT + bars.len() as f64 * ROW_HEIGHT + 6.0;
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height}\" \
         viewBox=\"0 0 {WIDTH} {height}\" font-family=\"sans-serif\" font-size=\"13\">\n\
         <rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n\
         <text x=\"12\" y=\"24\" font-size=\"16\" font-weight=\"bold\">{}</text>\n\
         <text x=\"12\" y=\"44\" fill=\"#555\">{}</text>\n",
        escape(title),
        escape(subtitle)
    );
    let largest = bars
        .iter()
        .map(|it| it.value)
        .fold(f64::MIN_POSITIVE, f64::max);
    for (index, bar) in bars.iter().enumerate() {
        let top = HEADER_HEIGHT + index as f64 * ROW_HEIGHT;
        let width = bar.value.max(0.0) / largest * (WIDTH - LABEL_WIDTH - VALUE_WIDTH);
        let fill = if bar.label.starts_with("Tidings") {
            "#3b6ea5"
        } else {
            "#aaa"
        };
        let _infallible = writeln!(
            svg,
            "<text x=\"{}\" y=\"{y}\" text-anchor=\"end\">{}</text>\
             <rect x=\"{LABEL_WIDTH}\" y=\"{top}\" width=\"{width:.1}\" height=\"18\" \
             fill=\"{fill}\"/><text x=\"{:.1}\" y=\"{y}\">{}</text>",
            LABEL_WIDTH - 8.0,
            escape(bar.label),
            LABEL_WIDTH + width + 6.0,
            escape(&bar.text),
            y = top + 14.0,
        );
    }
    svg + "</svg>\n"
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_are_proportional_and_text_is_escaped() {
        let bar = |value: f64| Bar {
            label: "x",
            value,
            text: value.to_string(),
        };
        let svg = bars("a < b", "", &[bar(10.0), bar(5.0)]);
        assert!(svg.contains("a &lt; b"));
        assert!(svg.contains("width=\"380.0\"") && svg.contains("width=\"190.0\""));
    }
}
