//! Formats values and comparisons for the page.

/// Units that are shown. Any other is a count, which the label of its row describes.
const UNITS: [&str; 9] = ["ns", "µs", "ms", "s", "min", "KiB", "MiB", "GiB", "×"];

/// Ratios below this are within the variation between two runs of one build.
const NOISE: f64 = 1.05;

/// A value with three significant digits and its unit. Counts are exact.
pub(super) fn format(value: f64, unit: &str) -> String {
    match unit {
        "%" => format!("{}%", number(value)),
        unit if unit.ends_with("/s") => format!("{}/s", number(round(value))),
        unit if UNITS.contains(&unit) => format!("{} {unit}", number(value)),
        _ => number(value),
    }
}

/// How `ours` compares with `theirs`. A loss is in bold.
pub(super) fn compare(ours: f64, theirs: f64, larger_is_better: bool) -> String {
    let ratio = ours.max(theirs) / ours.min(theirs);
    let factor = match ratio {
        ratio if ratio < NOISE || ours == theirs => return "about equal".to_owned(),
        ratio if ratio < 9.95 => format!("{ratio:.1}× "),
        ratio if ratio.is_finite() => format!("{ratio:.0}× "),
        _ => String::new(),
    };
    if (ours > theirs) == larger_is_better {
        format!("{factor}better")
    } else {
        format!("**{factor}worse**")
    }
}

fn number(value: f64) -> String {
    let decimals = match value.abs() {
        size if size >= 99.95 || size.fract() == 0.0 => 0,
        size if size >= 9.995 => 1,
        _ => 2,
    };
    let mut text = format!("{value:.decimals$}");
    let mut end = text.len();
    while value >= 999.5 && end > 3 {
        end -= 3;
        text.insert(end, ',');
    }
    text
}

/// Keeps three significant digits of a large value.
fn round(value: f64) -> f64 {
    let mut step = 1.0;
    while value / step >= 1000.0 {
        step *= 10.0;
    }
    (value / step).round() * step
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_three_digits_and_counts_are_exact() {
        assert_eq!(format(1.4649, "ms"), "1.46 ms");
        assert_eq!(format(27.04, "MiB"), "27.0 MiB");
        assert_eq!(format(11_177_458.0, "rows/s"), "11,200,000/s");
        assert_eq!(format(179_754.0, "changes"), "179,754");
    }

    #[test]
    fn a_comparison_follows_the_direction_of_the_figure() {
        assert_eq!(compare(1.0, 18.4, false), "18× better");
        assert_eq!(compare(1.0, 2.0, true), "**2.0× worse**");
        assert_eq!(compare(3.0, 0.0, false), "**worse**");
        assert_eq!(compare(1.02, 1.0, false), "about equal");
    }
}
