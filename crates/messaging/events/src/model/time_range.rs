//! A range of commit times.

use jiff::Timestamp;
use source::{Code, Fault};

/// Includes its start, but not its end. The default has every time.
#[derive(Clone, Copy, Debug, Default)]
pub struct TimeRange {
    from_ms: Option<i64>,
    to_ms: Option<i64>,
}

impl TimeRange {
    /// Each bound is an RFC 3339 time, or a date, which stands for its start in UTC.
    pub fn parse(from: Option<&str>, to: Option<&str>) -> Result<Self, Fault> {
        let from_ms = from.map(|text| bound("from_time", text)).transpose()?;
        let to_ms = to.map(|text| bound("to_time", text)).transpose()?;
        if from_ms.zip(to_ms).is_some_and(|(from, to)| from > to) {
            let detail = "`from_time` is after `to_time`; it is the earlier one, also backwards";
            return Err(Fault::detailed(Code::BadParameter, detail));
        }
        Ok(Self { from_ms, to_ms })
    }

    pub(crate) const fn is_bounded(self) -> bool {
        self.from_ms.is_some() || self.to_ms.is_some()
    }

    /// True if it has any of the times `earliest_ms..=latest_ms`.
    pub(crate) fn overlaps(self, earliest_ms: i64, latest_ms: i64) -> bool {
        self.from_ms.is_none_or(|from| from <= latest_ms)
            && self.to_ms.is_none_or(|to| earliest_ms < to)
    }
}

/// The first millisecond that is not before `text`.
fn bound(name: &str, text: &str) -> Result<i64, Fault> {
    let midnight = |_| format!("{text}T00:00:00Z").parse();
    let Ok(time) = text.parse::<Timestamp>().or_else(midnight) else {
        let detail = format!(
            "`{name}` must be a date such as 2026-03-01, or a time with an offset such as \
             2026-03-01T09:30:00Z; in a URL, write `+` as %2B"
        );
        return Err(Fault::detailed(Code::BadParameter, detail));
    };
    Ok(time.as_millisecond() + i64::from(time.subsec_nanosecond() % 1_000_000 > 0))
}
