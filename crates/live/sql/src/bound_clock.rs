//! Finds the parameters of a posted statement that are readings of the application's clock.
//!
//! Such a value stays fixed for as long as its handle lasts, and so hides newer rows. If the
//! statement has `refresh` but no clock of its own, the database's clock takes its place. At
//! 12:00:03:
//!
//! ```text
//! where published <= $1 and blog = $2       ["2026-01-02T12:00:02.9Z", 7]
//! where published <= now() and blog = $1    [7]
//! ```
//!
//! A lower bound keeps its value, because `created > $1` means "since this request", and would lose
//! its rows. The exception is a deadline, as in `expires_at > $1`. Each case gives a warning, as
//! does a time such as a week ago, unless the caller decides with `fixed_time`.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use database::Dialect;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use serde_json::Value as Json;

use crate::clock;
use crate::input::Source;
use crate::posted::placeholders;
use crate::query::QueryPlan;
use crate::text::Text;

/// The age in seconds of a value that counts as the current time. It allows for the rest of the
/// application's request, and for a clock that is a little ahead of ours.
const CURRENT_AGE_S: RangeInclusive<f64> = -2.0..=10.0;

/// A number counts as a Unix time if it is within a year of the present.
const UNIX_TIME_DISTANCE_MAX_S: f64 = 366.0 * 86_400.0;

/// Words in the name of a column whose times lie ahead. Another list would change the rows of
/// existing queries.
const DEADLINE_WORDS: &str = "begins closes deadline departs departure due end ends exp expiration \
    expire expires expiry next scheduled start starts to until";

const USE_DATABASE_CLOCK: &str = "the database's clock, as with `now()` or Django's `Now()`";

/// A posted statement at the moment of its request.
#[derive(Clone, Copy, Debug)]
pub struct ClockCheck<'a> {
    /// The statement as it was posted.
    pub sql: &'a str,
    /// The values of its parameters.
    pub params: &'a [Json],
    /// See [`Form::numbers`](crate::Form::numbers).
    pub numbers: &'a [Option<usize>],
    /// The plan of its form.
    pub plan: &'a QueryPlan,
    /// True if it has `refresh`.
    pub has_refresh: bool,
    /// Whether the current time stays fixed, if the caller has said so.
    pub is_fixed: Option<bool>,
    /// The time zone of the database's sessions, if they have one.
    pub time_zone: Option<&'a str>,
    /// The current time.
    pub now: Timestamp,
}

/// The outcome of a [`ClockCheck`].
#[derive(Debug, Default)]
pub struct BoundClock {
    /// The SQL and the parameters to use instead, if the database's clock replaces a value.
    pub replacement: Option<(String, Vec<Json>)>,
    /// Messages for the application's log.
    pub warnings: Vec<String>,
}

/// A parameter that is a point in time.
enum Time {
    /// The present, with the SQL that reads the clock in the same format, if there is any.
    Current(Option<String>),
    Other,
}

impl ClockCheck<'_> {
    /// Compares the parameters with the current time.
    pub fn run(&self) -> BoundClock {
        let times = Vec::from_iter((0..self.params.len()).map(|index| self.time(index)));
        let is_relative = |text: &str| clock::is_relative(text, self.plan.inputs.dialect);
        let has_own_clock = self.plan.audit.reads_clock
            || self.params.iter().filter_map(Json::as_str).any(is_relative);
        let must_move = self.is_fixed == Some(false);
        let can_move = self.has_refresh && (must_move || !has_own_clock);
        let matters = |time: &Time| can_move || matches!(time, Time::Current(_));
        let mut outcome = BoundClock::default();
        if self.is_fixed == Some(true) || !times.iter().flatten().any(matters) {
            return outcome;
        }
        let Ok(text) = Text::unlimited(self.sql, self.plan.inputs.dialect) else {
            return outcome;
        };
        let placeholders = placeholders(&text, times.len()).unwrap_or_default();
        let mut clocks = vec![None; times.len()];
        for (index, time) in times.iter().enumerate() {
            let mut uses = placeholders.iter().filter(|(_, used)| **used == index);
            if time.is_none()
                || uses
                    .clone()
                    .all(|(position, _)| is_in_equality(&text, *position))
            {
                continue;
            }
            let is_start = uses.all(|(position, _)| {
                is_in_equality(&text, *position) || is_start_of_period(&text, *position)
            });
            let finding = match time {
                Some(Time::Current(Some(clock))) if can_move && must_move => {
                    clocks[index] = Some(clock.as_str());
                    continue;
                }
                Some(Time::Current(Some(_))) if can_move && is_start => {
                    "is the current time, but stays fixed as the start of a period; set \
                     `fixed_time` to true to confirm that, or to false to let it advance, or use"
                }
                Some(Time::Current(Some(clock))) if can_move => {
                    clocks[index] = Some(clock.as_str());
                    "is the current time, so it advances with `refresh`; to keep it, set \
                     `fixed_time` to true or, to make that explicit, use"
                }
                Some(Time::Current(_)) => {
                    "is the current time, but stays fixed until the page renews the query; to let \
                     it advance, pass `refresh` and use"
                }
                Some(Time::Other) if can_move => {
                    "is a fixed time, which `refresh` does not advance; if it should, compute it \
                     from"
                }
                Some(Time::Other) | None => continue,
            };
            let warning = format!("parameter {} {finding} {USE_DATABASE_CLOCK}", index + 1);
            outcome.warnings.push(warning);
        }
        if clocks.iter().any(Option::is_some) {
            outcome.replacement = self.replace(text, &placeholders, &clocks);
        }
        outcome
    }

    /// Replaces each parameter that has an entry in `clocks`, and renumbers the others.
    fn replace(
        &self,
        mut text: Text,
        placeholders: &BTreeMap<usize, usize>,
        clocks: &[Option<&str>],
    ) -> Option<(String, Vec<Json>)> {
        let mut edits = Vec::new();
        for (&position, &index) in placeholders {
            let sql = clocks.get(index)?.map_or_else(
                || {
                    format!(
                        "${}",
                        clocks[..=index]
                            .iter()
                            .filter(|clock| clock.is_none())
                            .count()
                    )
                },
                str::to_owned,
            );
            edits.push(text.edit(position..position + 1, &sql).ok()?);
        }
        text.apply(edits);
        let kept = self
            .params
            .iter()
            .zip(clocks)
            .filter(|(_, clock)| clock.is_none());
        Some((
            text.to_string(),
            kept.map(|(value, _)| value.clone()).collect(),
        ))
    }

    fn time(&self, index: usize) -> Option<Time> {
        // The items of a list identify rows.
        self.numbers[index]?;
        let value = &self.params[index];
        let value = value.get("$int").unwrap_or(value);
        match value.as_str() {
            Some(text) if text.get(4..5) == Some("-") => self.text_time(index, text),
            Some(digits) => self.unix_time(digits.parse().ok()?),
            None => self.unix_time(auth::json::as_f64(value)?),
        }
    }

    fn unix_time(&self, number: f64) -> Option<Time> {
        let is_near = |scale: &f64| self.age_s(number / scale).abs() < UNIX_TIME_DISTANCE_MAX_S;
        let scale = [1.0, 1000.0].into_iter().find(is_near)?;
        if !self.is_current(number / scale) {
            return Some(Time::Other);
        }
        let sql = match (self.plan.inputs.dialect, number.fract() == 0.0) {
            (Dialect::Mysql, _) => return Some(Time::Current(None)),
            (Dialect::Postgres, true) => {
                format!("floor(extract(epoch from now()) * {scale})::bigint")
            }
            (Dialect::Postgres, false) => format!("(extract(epoch from now()) * {scale})"),
            (Dialect::Sqlite, true) => format!("cast(unixepoch('subsec') * {scale} as integer)"),
            (Dialect::Sqlite, false) => format!("(unixepoch('subsec') * {scale})"),
        };
        Some(Time::Current(Some(sql)))
    }

    /// Reads an ISO 8601 time. One without an offset can be in UTC or in local time.
    fn text_time(&self, index: usize, text: &str) -> Option<Time> {
        let date_len = "2026-01-02".len();
        let offset_start = text.get(date_len..)?.find(['Z', '+', '-']);
        let (wall, suffix) = text.split_at(offset_start.map_or(text.len(), |at| date_len + at));
        let wall_time = TimeZone::UTC
            .to_timestamp(wall.parse::<DateTime>().ok()?)
            .ok()?;
        let type_name = self.type_name(index);
        let zone = self
            .time_zone
            .map_or_else(|| Ok(TimeZone::system()), TimeZone::get);
        let local = zone.map_or(0, |zone| zone.to_offset(self.now).seconds().into());
        let offsets = match (suffix, type_name) {
            ("", Some("timestamp with time zone")) => vec![local],
            ("", _) => vec![0, local],
            _ => vec![wall_time.as_second() - text.parse::<Timestamp>().ok()?.as_second()],
        };
        let seconds = wall_time.as_duration().as_secs_f64();
        let mut offsets = offsets.into_iter();
        let Some(offset) = offsets.find(|offset| self.is_current(seconds - *offset as f64)) else {
            return Some(Time::Other);
        };
        let shifted = format!("(now() at time zone 'UTC' + interval '{offset} seconds')");
        Some(Time::Current(match (self.plan.inputs.dialect, type_name) {
            (Dialect::Postgres, Some("timestamp with time zone")) => Some("now()".to_owned()),
            (Dialect::Postgres, Some("timestamp without time zone")) => Some(shifted),
            (Dialect::Postgres, Some("date")) => Some(format!("{shifted}::date")),
            (Dialect::Mysql | Dialect::Postgres, _) => None,
            (Dialect::Sqlite, _) => {
                let separator = if wall.contains('T') { 'T' } else { ' ' };
                let seconds = if wall.contains('.') { "%f" } else { "%S" };
                let format = format!(
                    "%Y-%m-%d{separator}%H:%M:{seconds}{}",
                    suffix.replace('\'', "")
                );
                Some(format!("strftime('{format}', 'now', '{offset} seconds')"))
            }
        }))
    }

    /// The type that Postgres gives to a parameter that it parses itself.
    fn type_name(&self, index: usize) -> Option<&str> {
        let source = Source::Param(format!("${}", self.numbers[index]?));
        let mut inputs = self.plan.inputs.all.iter();
        inputs
            .find(|input| input.source == source)?
            .parsed_as
            .as_deref()
    }

    /// A whole minute is more likely the start of a period, such as today, than a clock's reading.
    fn is_current(&self, unix_s: f64) -> bool {
        CURRENT_AGE_S.contains(&self.age_s(unix_s)) && unix_s % 60.0 != 0.0
    }

    fn age_s(&self, unix_s: f64) -> f64 {
        self.now.as_duration().as_secs_f64() - unix_s
    }
}

/// True if the placeholder is a lower bound of a column that is not a deadline. In a sliding
/// window, as in `created > $1 - interval '1 hour'`, it is not itself the bound.
fn is_start_of_period(text: &Text, position: usize) -> bool {
    const BOUNDARIES: &str =
        "and|else|from|group|having|limit|not|on|or|order|select|then|when|where";
    const COMPARISONS: &str = "<|<=|>|>=|between";
    let is_boundary = |index: &usize| text.is_keyword(*index, BOUNDARIES);
    let start = (0..position).rfind(is_boundary).unwrap_or(0);
    let end = (position..text.len())
        .find(is_boundary)
        .unwrap_or_else(|| text.len());
    let Some(operator) = (start..end).find(|index| text.is(*index, COMPARISONS)) else {
        return false;
    };
    let is_on_right = operator < position;
    let is_window = (start..end)
        .any(|index| text.is(index, "+|-") || text.lexemes[index].spelling.starts_with("'-"));
    if is_window || !is_on_right && text.is(operator, "between") {
        return false;
    }
    let negations = (0..position).filter(|index| {
        text.is(*index, "not (") && text.level_end(index + 2) > position
            || *index == start && text.is(start, "not")
    });
    let is_negated = negations.count() % 2 == 1;
    let is_lower_bound = (text.is(operator, "<|<=") != is_on_right) != is_negated;
    let mut columns = (start..end).filter(|index| !text.is(index + 1, ".|("));
    is_lower_bound && !columns.any(|index| is_deadline(&text.lexemes[index].spelling))
}

/// True for a name such as `expires_at` or `"trialEndsAt"`, but not `ended_at`.
fn is_deadline(column: &str) -> bool {
    let boundary = |letter: char| letter.is_uppercase() && column.contains(char::is_lowercase);
    let separated = column
        .chars()
        .flat_map(|letter| boundary(letter).then_some('_').into_iter().chain([letter]));
    let name = String::from_iter(separated).to_lowercase();
    let mut words = name.split(|letter: char| !letter.is_alphabetic());
    words.any(|word| DEADLINE_WORDS.split(' ').any(|known| known == word))
}

/// True if the placeholder identifies a row, as in `created = $1` or `created in ($1, $2)`.
pub(crate) fn is_in_equality(text: &Text, position: usize) -> bool {
    const OPERATORS: &str = "=|==|<>|!=";
    let is_list = |open: usize| text.follows(open, "in (") && text.level_end(open) > position;
    let opening = (0..=position).rev().find(|open| text.follows(*open, "("));
    text.follows(position, OPERATORS)
        || text.follows(position, &format!("{OPERATORS} * ("))
        || text.is(position + 1, OPERATORS)
        || opening.is_some_and(is_list) && text.follows(position, "(|,")
}
