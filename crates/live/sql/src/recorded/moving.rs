//! Finds the values of a recorded statement that are computed from the application's clock.
//!
//! Such a *moving bound* differs in each request. It would give each page a result of its own,
//! and `published <= $1` would hide every newer row. For a request at 12:00:03:
//!
//! | value | is | because |
//! |---|---|---|
//! | today 11:55:03 | moving | it is close to the request |
//! | today 21:00:03, or a week ago 12:00:03 | moving | it differs by quarter hours, as zones do |
//! | today 10:20:03 | moving from the second request | both had other values at the same distance |
//! | last Monday 00:00:00, or 09:41:27 | fixed | none of these holds |
//!
//! A fixed value that is taken for a moving one only widens a reach.
//!
//! A posted statement with a moving time gets a short handle, so that its page gets a new value.
//! There, a recent date counts too, since it can be "today" or "the start of this month".

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use database::Dialect;
use jiff::Timestamp;
use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;
use serde_json::Value as Json;

use super::outline::Outline;
use crate::clock;

/// How far the application's clock can be from ours, in seconds.
const SKEW_MAX_S: f64 = 3.0;

/// The clock was read during the request, of which this much counts.
const DURATION_MAX: Duration = Duration::from_secs(60);

const QUARTER_HOUR_S: f64 = 900.0;

/// No time zone is further from UTC.
const ZONE_OFFSET_MAX_S: f64 = 15.0 * 3_600.0;

/// A number counts as a Unix time if it is within a year of the present.
const UNIX_TIME_DISTANCE_MAX_S: f64 = 366.0 * 86_400.0;

/// How long before it posts a statement a backend can have read its clock.
const POSTING_DURATION: Duration = Duration::from_secs(10);

/// The start of a day or an hour counts as a moving bound within this distance, which includes
/// "30 days ago" and the start of this month in every time zone.
const PERIOD_DISTANCE_MAX_S: f64 = 33.0 * 86_400.0;

/// The start of today's date in UTC is this close, whichever zone has that date.
const TODAY_DISTANCE_MAX_S: f64 = 86_400.0 + ZONE_OFFSET_MAX_S;

/// The values that are kept of one parameter. A form can be used with several distances.
const SAMPLES_MAX: usize = 4;

/// Beyond this many parameters, all are forgotten, and learned again.
const PARAMETERS_MAX: usize = 10_000;

/// Recognises moving bounds, and learns from the statements that it is given.
#[derive(Debug, Default)]
pub struct MovingBounds {
    /// By a hash of the statement and the parameter's index.
    samples: HashMap<u64, VecDeque<Sample>>,
    hasher: RandomState,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    unix_s: f64,
    /// How long after the start of its request it is.
    distance_s: f64,
}

impl MovingBounds {
    /// Returns the indexes of those `params` that move. `outline` is that of their form.
    pub fn find(
        &mut self,
        outline: &Outline,
        params: &[Json],
        started_at: Timestamp,
        duration: Duration,
    ) -> Vec<usize> {
        let started_s = started_at.as_duration().as_secs_f64();
        let slack_s = slack_s(duration);
        let mut moving = Vec::new();
        for &index in &outline.possible_bounds {
            let Some(unix_s) = params
                .get(index)
                .and_then(|value| unix_time(value, started_s))
            else {
                continue;
            };
            let sample = Sample {
                unix_s,
                distance_s: unix_s - started_s,
            };
            let parameter = self.hasher.hash_one((&outline.redacted, index));
            if sample.is_clock_reading(slack_s)
                || self.has_kept_distance(parameter, sample, slack_s)
            {
                moving.push(index);
            }
        }
        moving
    }

    /// True if a statement that is posted `now` may have other `params` when it is posted again.
    /// `sql` is that of its form.
    pub fn has_moving_time(
        &mut self,
        sql: &str,
        dialect: Dialect,
        params: &[Json],
        now: Timestamp,
    ) -> bool {
        let now_s = now.as_duration().as_secs_f64();
        let time_of = |value: &Json| unix_date(value).or_else(|| unix_time(value, now_s));
        if params.iter().all(|value| time_of(value).is_none()) {
            return false;
        }
        let is_today = |unix_s: f64| (unix_s - now_s).abs() < TODAY_DISTANCE_MAX_S;
        let is_period =
            |unix_s: f64| unix_s % 60.0 == 0.0 && (unix_s - now_s).abs() < PERIOD_DISTANCE_MAX_S;
        let outline = Outline::of(sql, dialect);
        let indexes = outline.possible_bounds.iter();
        let bounds = indexes.filter_map(|index| params.get(*index));
        let moving = self.find(&outline, params, now - POSTING_DURATION, POSTING_DURATION);
        !moving.is_empty()
            || bounds.filter_map(time_of).any(is_period)
            || params.iter().filter_map(unix_date).any(is_today)
    }

    /// True if `value` can be the time of its request, in any zone, truncated to whole seconds.
    pub fn is_truncated_clock(value: &Json, started_at: Timestamp, duration: Duration) -> bool {
        let started_s = started_at.as_duration().as_secs_f64();
        unix_time(value, started_s).is_some_and(|unix_s| {
            let distance_s = unix_s - started_s;
            unix_s.fract() == 0.0
                && distance_s.abs() <= ZONE_OFFSET_MAX_S
                && is_in_step(distance_s, slack_s(duration))
        })
    }

    /// True if an earlier value of the parameter was another, but as far from its request.
    fn has_kept_distance(&mut self, parameter: u64, sample: Sample, slack_s: f64) -> bool {
        if self.samples.len() >= PARAMETERS_MAX {
            self.samples.clear();
        }
        let earlier = self.samples.entry(parameter).or_default();
        earlier.retain(|other| other.unix_s != sample.unix_s);
        let is_as_far = |other: &Sample| (other.distance_s - sample.distance_s).abs() <= slack_s;
        let has_kept_distance = earlier.iter().any(is_as_far);
        earlier.truncate(SAMPLES_MAX - 1);
        earlier.push_front(sample);
        has_kept_distance
    }
}

impl Sample {
    fn is_clock_reading(self, slack_s: f64) -> bool {
        // A whole minute is more likely the start of a period, such as this week.
        let is_period = self.unix_s % 60.0 == 0.0 && self.distance_s.abs() > ZONE_OFFSET_MAX_S;
        self.distance_s.abs() < QUARTER_HOUR_S || is_in_step(self.distance_s, slack_s) && !is_period
    }
}

/// How long after the start of a request of this `duration` a reading of its clock can be.
fn slack_s(duration: Duration) -> f64 {
    SKEW_MAX_S + duration.min(DURATION_MAX).as_secs_f64()
}

/// True if a value differs from the time of its request by whole quarters of an hour.
fn is_in_step(distance_s: f64, slack_s: f64) -> bool {
    (distance_s + SKEW_MAX_S).rem_euclid(QUARTER_HOUR_S) <= SKEW_MAX_S + slack_s
}

/// True if one of `params` is a word such as `now`, which the database may read as a time.
pub fn has_clock_word(params: &[Json], dialect: Dialect) -> bool {
    const WORD_LEN_MAX: usize = "yesterday 00:00:00+00".len();
    let mut texts = params.iter().filter_map(Json::as_str);
    texts.any(|text| text.len() <= WORD_LEN_MAX && clock::is_relative(text, dialect))
}

/// Reads a timestamp, a time of today, or a number of seconds or milliseconds near `now_s`.
fn unix_time(value: &Json, now_s: f64) -> Option<f64> {
    let value = value.get("$int").unwrap_or(value);
    let number = match value.as_str() {
        Some(text) if clock::is_timestamp(text) => return iso_time(text),
        Some(text) if text.contains(':') => {
            let since_midnight = text.parse::<Time>().ok()?.duration_since(Time::MIN);
            return Some(now_s - now_s % 86_400.0 + since_midnight.as_secs_f64());
        }
        // MySQL's compact form, such as `20260102030405`.
        Some(digits)
            if digits.len() == 14 && digits.bytes().all(|digit| digit.is_ascii_digit()) =>
        {
            return iso_time(&format!("{}T{}", &digits[..8], &digits[8..]));
        }
        Some(digits) => digits.parse().ok()?,
        None => value.as_f64()?,
    };
    let mut candidates = [number, number / 1000.0].into_iter();
    candidates.find(|unix_s| (unix_s - now_s).abs() < UNIX_TIME_DISTANCE_MAX_S)
}

/// Reads a date such as `2026-01-02`, as its start in UTC.
fn unix_date(value: &Json) -> Option<f64> {
    let text = value.as_str();
    let text = text.filter(|text| text.len() == "2026-01-02".len())?;
    iso_time(&format!("{text}T00:00:00"))
}

/// A time without an offset counts as UTC.
pub(super) fn iso_time(text: &str) -> Option<f64> {
    let text = text.replace(" +", "+").replace(" -", "-");
    let in_utc = || {
        TimeZone::UTC
            .to_timestamp(text.parse::<DateTime>().ok()?)
            .ok()
    };
    let time = text.parse::<Timestamp>().ok().or_else(in_utc)?;
    Some(time.as_duration().as_secs_f64())
}
