//! What a watch or a log read selects: `events:ORG/TYPE/ID;op=…;latency=…;part=…;shard=…`.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use source::retention::loose_form;
use source::{Code, Fault};
use wire::events::Op;

use super::key::{Key, segment, segments};
use crate::limits::SCOPE_KEYS_MAX;

/// A filter on changes. Every list is sorted, and an empty one does not restrict.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scope {
    /// The orgs, types and ids.
    pub(crate) names: [Vec<Box<str>>; 3],
    pub(crate) ops: Vec<Op>,
    pub(crate) latency: Duration,
    part: Option<Part>,
    pub(crate) shard: Option<usize>,
}

/// One of `count` disjoint sets of aggregates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Part {
    index: u32,
    count: u32,
}

impl Part {
    fn parse(text: &str) -> Result<Self, String> {
        let numbers = text.split_once('/');
        match numbers.map(|(index, count)| (index.parse(), count.parse())) {
            Some((Ok(index), Ok(count))) if index < count => Ok(Self { index, count }),
            _ => Err(format!(
                "expected a part I/N with I from 0 to N - 1, such as 0/3, found `{text}`"
            )),
        }
    }

    /// Checkpoints depend on this hash, so it can never change.
    fn has_key(self, key: &str) -> bool {
        crc32c::crc32c(key.as_bytes()) % self.count == self.index
    }
}

impl Scope {
    /// Every combination of org, type and id, where `None` stands for any.
    pub fn patterns(&self) -> impl Iterator<Item = [Option<&str>; 3]> {
        self.combinations([true; 3])
    }

    /// Patterns that include the scope, and are no more numerous than its longest list.
    pub(crate) fn index_patterns(&self) -> impl Iterator<Item = [Option<&str>; 3]> {
        let longest = (0..3).max_by_key(|level| self.names[*level].len());
        self.combinations([0, 1, 2].map(|it| Some(it) == longest || self.names[it].len() == 1))
    }

    fn combinations(&self, uses: [bool; 3]) -> impl Iterator<Item = [Option<&str>; 3]> {
        let choices = move |level: usize| {
            let names = if uses[level] {
                &self.names[level][..]
            } else {
                &[]
            };
            let any = names.is_empty().then_some(None);
            names.iter().map(|name| Some(&**name)).chain(any)
        };
        choices(0).flat_map(move |org| {
            choices(1).flat_map(move |kind| choices(2).map(move |id| [org, kind, id]))
        })
    }

    pub(crate) fn has_key(&self, key: &str) -> bool {
        self.has_names(key) && self.part.is_none_or(|part| part.has_key(key))
    }

    /// True if the lists include the org, type and id of `key`.
    pub(super) fn has_names(&self, key: &str) -> bool {
        let mut names = segments(key).into_iter().enumerate();
        names.all(|(level, name)| self.has_name(level, name))
    }

    /// `level` is 0 for an org, 1 for a type and 2 for an id.
    pub(crate) fn has_name(&self, level: usize, name: &str) -> bool {
        let names = &self.names[level];
        names.is_empty() || names.binary_search_by(|own| (**own).cmp(name)).is_ok()
    }

    /// If the lists include the names of `key` only in their [`loose_form`], returns the scope with
    /// the spelling of `key`.
    pub(super) fn respelled(&self, key: &str) -> Option<Self> {
        let mut respelled: Option<Self> = None;
        for (level, name) in segments(key).into_iter().enumerate() {
            if self.has_name(level, name) {
                continue;
            }
            let loose = loose_form(name);
            let mut listed = self.names[level].iter();
            let index = listed.position(|own| loose_form(own) == loose)?;
            let names = &mut respelled.get_or_insert_with(|| self.clone()).names[level];
            names[index] = name.into();
            names.sort_unstable();
        }
        respelled
    }

    /// True if every aggregate that `other` names is also named by this scope.
    pub(super) fn includes(&self, other: &Self) -> bool {
        other.names.iter().enumerate().all(|(level, names)| {
            self.names[level].is_empty()
                || !names.is_empty() && names.iter().all(|name| self.has_name(level, name))
        })
    }

    pub(crate) fn has_op(&self, op: Op) -> bool {
        self.ops.is_empty() || self.ops.contains(&op)
    }

    fn parse(text: &str) -> Result<Self, String> {
        let mut parts = text.strip_prefix("events:").unwrap_or(text).split(';');
        let path = parts.next().unwrap_or_default().trim_end_matches('/');
        let mut scope = Self::default();
        for (level, list) in path.split_terminator('/').enumerate() {
            let names = scope
                .names
                .get_mut(level)
                .ok_or("expected events:ORG/TYPE/ID")?;
            if list != "*" {
                *names = sorted(list, |name| segment(name).map(Box::from))?;
            }
        }
        let counts = scope.names.iter().map(|names| names.len().max(1));
        if counts.fold(1, usize::saturating_mul) > SCOPE_KEYS_MAX {
            return Err(format!("it lists more than {SCOPE_KEYS_MAX} combinations"));
        }
        let mut seen = Vec::new();
        for option in parts.filter(|option| !option.is_empty()) {
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            match name {
                _ if seen.contains(&name) => return Err(format!("`{name}` is given twice")),
                "op" => scope.ops = ops(value)?,
                "latency" => scope.latency = latency(value)?,
                "part" => scope.part = Some(Part::parse(value)?),
                "shard" => {
                    let invalid = |_| format!("expected a shard number, found `{value}`");
                    scope.shard = Some(value.parse().map_err(invalid)?);
                }
                _ => {
                    return Err(format!(
                        "unknown option `{name}`; expected op, latency, part or shard"
                    ));
                }
            }
            seen.push(name);
        }
        Ok(scope)
    }
}

impl From<&Key> for Scope {
    fn from(key: &Key) -> Self {
        Self {
            names: segments(key.as_str()).map(|name| vec![name.into()]),
            ..Self::default()
        }
    }
}

/// Parses a scope, with or without `events:`.
impl FromStr for Scope {
    type Err = Fault;

    fn from_str(text: &str) -> Result<Self, Fault> {
        Self::parse(text).map_err(|detail| Fault::detailed(Code::BadScope, detail))
    }
}

/// The canonical spelling.
impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |names: &Vec<Box<str>>| match names.is_empty() {
            true => "*".to_owned(),
            false => names.join(","),
        };
        write!(f, "events:{}", self.names.each_ref().map(list).join("/"))?;
        if !self.ops.is_empty() {
            let ops: Vec<_> = self.ops.iter().map(|op| op.as_str()).collect();
            write!(f, ";op={}", ops.join(","))?;
        }
        if !self.latency.is_zero() {
            write!(f, ";latency={}ms", self.latency.as_millis())?;
        }
        if let Some(Part { index, count }) = self.part {
            write!(f, ";part={index}/{count}")?;
        }
        self.shard
            .map_or(Ok(()), |shard| write!(f, ";shard={shard}"))
    }
}

/// Parses a list of names or codes, and sorts it by code.
fn ops(list: &str) -> Result<Vec<Op>, String> {
    let parse = |text: &str| {
        let is_named =
            |op: &Op| text.eq_ignore_ascii_case(op.as_str()) || text.parse() == Ok(op.code());
        let unknown = || format!("unknown op `{text}`; expected write, create, trim or delete");
        let all = [Op::Delete, Op::Write, Op::Trim, Op::Create];
        all.into_iter().find(is_named).ok_or_else(unknown)
    };
    let mut ops = list.split(',').map(parse).collect::<Result<Vec<_>, _>>()?;
    ops.sort_by_key(|op| op.code());
    ops.dedup();
    Ok(ops)
}

fn sorted<T: Ord>(list: &str, parse: fn(&str) -> Result<T, String>) -> Result<Vec<T>, String> {
    let mut items = list.split(',').map(parse).collect::<Result<Vec<_>, _>>()?;
    items.sort();
    items.dedup();
    Ok(items)
}

/// `500ms`, `2s`, `0.5s`, or milliseconds without a unit.
fn latency(text: &str) -> Result<Duration, String> {
    let (number, unit_ms) = match (text.strip_suffix("ms"), text.strip_suffix('s')) {
        (None, Some(seconds)) => (seconds, 1_000.0),
        (millis, _) => (millis.unwrap_or(text), 1.0),
    };
    match number.parse::<f64>() {
        Ok(number) if number.is_finite() && number >= 0.0 => {
            let millis = (number * unit_ms).round().min(u32::MAX.into());
            Ok(Duration::from_millis(millis as u64))
        }
        _ => Err(format!(
            "expected a latency such as 500ms or 2s, found `{text}`"
        )),
    }
}
