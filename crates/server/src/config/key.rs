//! One key: its place, what it may hold, how it is read, shown and documented.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use commands::terminal::printable;
use database::CaptureMode;
use rows::{RouteConfig, Values, VerifyAfter};

use super::error::BACKSLASH_FIX;
use super::secret::{SECRET_LEN_MIN, Secret};
use super::{ConfigError, NotifyRoot, Settings, age, placeholder, recordings, value};

pub(super) type Field<T> = fn(&mut Settings) -> &mut T;

/// One key: where it stands, what it may hold, and the field it sets.
pub(crate) struct Key {
    pub(super) section: &'static str,
    pub(super) name: &'static str,
    kind: Kind,
    pub(super) about: &'static str,
}

/// What a key may hold.
pub(super) enum Kind {
    Address(Field<SocketAddr>),
    /// The time after which data is deleted, and its maximum in milliseconds.
    Age(u64, Field<Duration>),
    Capture(Field<CaptureMode>),
    Count(u64, u64, Field<usize>),
    Count32(u32, u32, Field<u32>),
    Count64(u64, u64, Field<u64>),
    Format(Field<LogFormat>),
    Flag(Field<bool>),
    /// A duration with its unit, and its minimum.
    Interval(Duration, Field<Duration>),
    /// Texts: a list in the file, with commas elsewhere.
    List(Field<Vec<String>>),
    /// An address, or `off`.
    Listener(Field<Option<SocketAddr>>),
    /// A table of strings, written as an inline table in a variable.
    Map(Field<BTreeMap<String, String>>),
    Millis(u64, u64, Field<Duration>),
    Number(f64, f64, Field<f64>),
    OptionalCount(u64, u64, Field<Option<u64>>),
    /// One string or a list, kept comma-separated.
    OptionalList(Field<Option<String>>),
    OptionalNumber(f64, f64, Field<Option<f64>>),
    OptionalPath(Field<Option<PathBuf>>),
    OptionalText(Field<Option<String>>),
    Path(Field<PathBuf>),
    PowerOfTwo(u64, u64, Field<usize>),
    /// A file of roots, or `system`.
    Root(Field<Option<NotifyRoot>>),
    /// A list of tables, which are written inline in a variable.
    Routes(Field<Vec<RouteConfig>>),
    VerifyAfter(Field<VerifyAfter>),
    Secret(Field<Option<Secret>>),
    /// A list that is never shown.
    SecretList(Field<Vec<Secret>>),
    /// A secret of any length, which somebody else has chosen.
    SharedKey(Field<Option<Secret>>),
    Switch(Field<Option<bool>>),
    Text(Field<String>),
    Values(Field<Values>),
}

/// How log lines are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogFormat {
    /// One JSON object a line.
    Json,
    /// For people.
    Text,
}

/// What turns a listener off.
const OFF: &str = "off";

/// Stands for the system's roots.
const SYSTEM: &str = "system";

const ADDRESS: &str = "an IP address and port, as in 127.0.0.1:PORT";

pub(super) const fn key(
    section: &'static str,
    name: &'static str,
    kind: Kind,
    about: &'static str,
) -> Key {
    Key {
        section,
        name,
        kind,
        about,
    }
}

/// A value as it is printed.
pub(super) enum Shown {
    /// It is set, and nobody's business.
    Hidden,
    /// Nothing is set.
    Unset,
    /// The value as TOML.
    Value(String),
}

impl Key {
    /// `SECTION.NAME`.
    pub(super) fn full_name(&self) -> String {
        format!("{}.{}", self.section, self.name)
    }

    /// `TIDINGS_SECTION_NAME`.
    pub(super) fn variable(&self) -> String {
        let full_name = format!("TIDINGS_{}_{}", self.section, self.name);
        full_name.replace('.', "_").to_uppercase()
    }

    /// Converts a value as it was typed to the form that [`Self::set`] reads.
    pub(super) fn normalise(&self, typed: &str) -> String {
        let line = value::without_line_ending(typed);
        // `docker run --env-file` passes quotes on.
        let word = typed.trim().trim_matches(['"', '\'']);
        let plain = match self.kind {
            Kind::Secret(_) | Kind::SharedKey(_) => Some(typed.to_owned()),
            Kind::Listener(_) if word != "0" && value::boolean(word) == Some(false) => {
                Some(OFF.to_owned())
            }
            Kind::Address(_) | Kind::Listener(_) => value::address(word),
            Kind::Flag(_) | Kind::Switch(_) => value::boolean(word).map(|it| it.to_string()),
            Kind::Age(..) => Some(word.to_owned()),
            Kind::Capture(_)
            | Kind::Format(_)
            | Kind::Interval(..)
            | Kind::VerifyAfter(_)
            | Kind::Number(..)
            | Kind::OptionalNumber(..)
            | Kind::Values(_) => Some(word.to_ascii_lowercase()),
            Kind::List(_) | Kind::OptionalList(_) | Kind::SecretList(_) => value::list(line),
            Kind::OptionalPath(_) | Kind::Path(_) | Kind::Root(_) => Some(value::path(typed)),
            Kind::Millis(..) => value::milliseconds(word).map(|it| it.to_string()),
            _ if self.is_size() => value::bytes(word).map(|it| it.to_string()),
            Kind::Count(..)
            | Kind::Count32(..)
            | Kind::Count64(..)
            | Kind::OptionalCount(..)
            | Kind::PowerOfTwo(..) => value::integer(word).map(|it| it.to_string()),
            _ => None,
        };
        plain.unwrap_or_else(|| line.to_owned())
    }

    /// True for a path such as `$HOME/data`, which would name a directory called `$HOME`.
    fn is_unexpanded_path(&self, plain: &str) -> bool {
        let is_path = matches!(
            self.kind,
            Kind::OptionalPath(_) | Kind::Path(_) | Kind::Root(_)
        );
        is_path && plain.starts_with('$')
    }

    /// Why no server starts with a value that could be read.
    pub(super) fn refusal(&self, plain: &str, location: &str) -> Option<String> {
        match self.kind {
            Kind::Age(..) => age::missing_unit(self.name, plain, location),
            Kind::Secret(_) | Kind::SecretList(_) | Kind::SharedKey(_) => {
                placeholder::problem(plain, &self.variable())
            }
            _ if self.is_unexpanded_path(plain) => Some(format!(
                "variables are not expanded in the path {plain:?}; set {} instead, or write \
                 \"./{plain}\" for a directory of that name",
                self.variable()
            )),
            _ if plain.contains("://") => placeholder::problem(plain, &self.variable()),
            _ => None,
        }
    }

    /// Why an accepted value may not do what its author expects.
    pub(super) fn warning(&self, typed: &str, plain: &str) -> Option<String> {
        let has_line_ending = plain.ends_with(['\r', '\n']);
        match self.kind {
            Kind::Address(_) | Kind::Listener(_) if typed.starts_with(':') => Some(format!(
                "has no host, so it is {plain}; to accept remote connections, write 0.0.0.0{}",
                typed.trim()
            )),
            Kind::OptionalPath(_) | Kind::Path(_) | Kind::Root(_)
                if has_line_ending || plain.starts_with('~') =>
            {
                Some(format!("is used literally, as the path {plain:?}"))
            }
            Kind::OptionalPath(_) | Kind::Path(_) | Kind::Root(_)
                if plain.contains(char::is_control) =>
            {
                Some(format!(
                    "has a control character: {plain:?}; {BACKSLASH_FIX}"
                ))
            }
            // Verification tries a key with and without its line ending, but signing cannot.
            _ if has_line_ending && matches!(self.name, "grant_key" | "grip_key") => {
                Some("ends in a line break, which is part of the signing key".to_owned())
            }
            _ => None,
        }
    }

    pub(super) const fn takes_table(&self) -> bool {
        matches!(self.kind, Kind::Map(_) | Kind::Routes(_))
    }

    fn is_size(&self) -> bool {
        self.name.ends_with("_bytes")
    }

    /// Takes `value`; `None` if it isn't what [`Self::wanted`] says.
    pub(super) fn set(&self, settings: &mut Settings, value: &str) -> Option<()> {
        match &self.kind {
            Kind::Address(field) => *field(settings) = value.parse().ok()?,
            Kind::Age(max, field) => {
                let age = value::milliseconds(value).filter(|age| (1..=*max).contains(age))?;
                *field(settings) = Duration::from_millis(age);
            }
            Kind::Capture(field) => *field(settings) = capture_mode(value)?,
            Kind::Count(min, max, field) => {
                *field(settings) = usize::try_from(within(value, *min, *max)?).ok()?;
            }
            Kind::Count32(min, max, field) => *field(settings) = within(value, *min, *max)?,
            Kind::Count64(min, max, field) => *field(settings) = within(value, *min, *max)?,
            Kind::Flag(field) => *field(settings) = value.parse().ok()?,
            Kind::Format(field) => *field(settings) = value.parse().ok()?,
            Kind::Interval(min, field) => {
                let interval = Duration::try_from(value::duration(value)?).ok()?;
                *field(settings) = (interval >= *min).then_some(interval)?;
            }
            Kind::VerifyAfter(field) => *field(settings) = value.parse().ok()?,
            Kind::Number(min, max, field) => *field(settings) = within(value, *min, *max)?,
            Kind::List(field) => *field(settings) = split_list(value),
            Kind::Routes(field) => *field(settings) = recordings::parse_routes(value).ok()?,
            Kind::Listener(field) => {
                let is_off = value == OFF;
                let address = (!is_off).then(|| value.parse()).transpose();
                *field(settings) = address.ok()?;
            }
            Kind::Map(field) => {
                *field(settings) = value.parse::<toml::Value>().ok()?.try_into().ok()?;
            }
            Kind::Millis(min, max, field) => {
                *field(settings) = Duration::from_millis(within(value, *min, *max)?);
            }
            Kind::OptionalCount(min, max, field) => {
                *field(settings) = Some(within(value, *min, *max)?);
            }
            Kind::OptionalNumber(min, max, field) => {
                *field(settings) = Some(within(value, *min, *max)?);
            }
            Kind::OptionalPath(field) => *field(settings) = Some(path(value)?),
            Kind::OptionalList(field) | Kind::OptionalText(field) => {
                *field(settings) = Some((!value.is_empty()).then(|| value.to_owned())?);
            }
            Kind::Path(field) => *field(settings) = path(value)?,
            Kind::PowerOfTwo(min, max, field) => {
                let number = within(value, *min, *max).filter(|number| number.is_power_of_two())?;
                *field(settings) = usize::try_from(number).ok()?;
            }
            Kind::Root(field) => {
                *field(settings) = Some(match value {
                    SYSTEM => NotifyRoot::System,
                    _ => NotifyRoot::File(path(value)?),
                });
            }
            Kind::Secret(field) => *field(settings) = Some(Secret::new(value)?),
            Kind::SecretList(field) => *field(settings) = Secret::list(value),
            Kind::SharedKey(field) => *field(settings) = Some(Secret::shared(value)?),
            Kind::Switch(field) => *field(settings) = Some(value.parse().ok()?),
            Kind::Text(field) => *field(settings) = value.to_owned(),
            Kind::Values(field) => {
                *field(settings) = match value {
                    "json" => Values::Json,
                    "text" => Values::Text,
                    _ => return None,
                };
            }
        }
        Some(())
    }

    /// The value in force.
    pub(super) fn show(&self, settings: &Settings) -> Shown {
        let is_hidden = match &self.kind {
            Kind::Secret(field) | Kind::SharedKey(field) => field(&mut settings.clone()).is_some(),
            Kind::SecretList(field) => !field(&mut settings.clone()).is_empty(),
            _ => false,
        };
        match self.value(settings) {
            _ if is_hidden => Shown::Hidden,
            Some(value) => Shown::Value(value),
            None => Shown::Unset,
        }
    }

    /// The value in force as TOML; `None` if nothing is set, or it is a secret.
    fn value(&self, settings: &Settings) -> Option<String> {
        let settings = &mut settings.clone();
        let quoted = |text: String| toml::Value::String(text).to_string();
        Some(match &self.kind {
            Kind::Address(field) => quoted(field(settings).to_string()),
            Kind::Age(_, field) => quoted(age::print(*field(settings))),
            Kind::Capture(field) => quoted(match field(settings) {
                CaptureMode::Poll => "poll".to_owned(),
                CaptureMode::Stream => "stream".to_owned(),
            }),
            Kind::Count(_, _, field) | Kind::PowerOfTwo(_, _, field) => field(settings).to_string(),
            Kind::Count32(_, _, field) => field(settings).to_string(),
            Kind::Count64(_, _, field) => field(settings).to_string(),
            Kind::Flag(field) => field(settings).to_string(),
            Kind::Format(field) => quoted(field(settings).as_str().to_owned()),
            Kind::Interval(_, field) => quoted(value::print_duration(*field(settings))),
            Kind::VerifyAfter(field) => quoted(field(settings).to_string()),
            Kind::Number(_, _, field) => format!("{:?}", field(settings)),
            Kind::Routes(field) if field(settings).is_empty() => return None,
            Kind::Routes(field) => toml::Value::try_from(field(settings)).ok()?.to_string(),
            Kind::List(field) => toml::Value::from(field(settings).clone()).to_string(),
            Kind::Listener(field) => {
                let address = field(settings).map(|address| address.to_string());
                quoted(address.unwrap_or_else(|| OFF.to_owned()))
            }
            Kind::Map(field) => toml::Value::from(field(settings).clone()).to_string(),
            Kind::Millis(_, _, field) => field(settings).as_millis().to_string(),
            Kind::OptionalCount(_, _, field) => field(settings).as_ref()?.to_string(),
            Kind::OptionalNumber(_, _, field) => format!("{:?}", field(settings).as_ref()?),
            Kind::OptionalPath(field) => quoted(field(settings).as_ref()?.display().to_string()),
            Kind::OptionalList(field) | Kind::OptionalText(field) => {
                quoted(field(settings).clone()?)
            }
            Kind::Path(field) => quoted(field(settings).display().to_string()),
            Kind::Root(field) => quoted(match field(settings).as_ref()? {
                NotifyRoot::File(path) => path.display().to_string(),
                NotifyRoot::System => SYSTEM.to_owned(),
            }),
            Kind::Secret(_) | Kind::SecretList(_) | Kind::SharedKey(_) => return None,
            Kind::Switch(field) => field(settings).as_ref()?.to_string(),
            Kind::Text(field) => quoted(field(settings).clone()),
            Kind::Values(field) => quoted(match field(settings) {
                Values::Json => "json".to_owned(),
                Values::Text => "text".to_owned(),
            }),
        })
    }

    /// The texts of a list as they stand in one text; `None` if no list is taken.
    pub(super) fn joined(&self, texts: &[toml::Value]) -> Option<String> {
        if let Kind::Routes(_) = self.kind {
            return Some(toml::Value::from(texts.to_vec()).to_string());
        }
        let (Kind::List(_) | Kind::OptionalList(_) | Kind::SecretList(_)) = self.kind else {
            return None;
        };
        let texts: Option<Vec<&str>> = texts.iter().map(toml::Value::as_str).collect();
        texts.map(|texts| texts.join(","))
    }

    /// What the value must be.
    pub(super) fn wanted(&self) -> String {
        match &self.kind {
            Kind::Address(_) => ADDRESS.to_owned(),
            Kind::Age(max, _) => {
                let max = age::print(Duration::from_millis(*max));
                format!("{}, of up to {max}", age::WANTED)
            }
            Kind::Capture(_) => "\"stream\" or \"poll\"".to_owned(),
            Kind::Count(min, max, _)
            | Kind::Count64(min, max, _)
            | Kind::OptionalCount(min, max, _) => {
                format!("an integer from {min} to {max}")
            }
            Kind::Count32(min, max, _) => format!("an integer from {min} to {max}"),
            Kind::Format(_) | Kind::Values(_) => "\"text\" or \"json\"".to_owned(),
            Kind::Interval(min, _) => format!(
                "a duration of at least {}, such as \"90s\" or \"1h\"",
                value::print_duration(*min)
            ),
            Kind::Number(min, max, _) | Kind::OptionalNumber(min, max, _) => {
                format!("a number from {min} to {max}")
            }
            Kind::List(_) | Kind::SecretList(_) => {
                "a list of strings (comma-separated in a variable)".to_owned()
            }
            Kind::Listener(_) => format!("{ADDRESS}, or \"{OFF}\""),
            Kind::Routes(_) => "a list of tables".to_owned(),
            Kind::VerifyAfter(_) => VerifyAfter::EXPECTED.to_owned(),
            Kind::Map(_) => "a table of strings".to_owned(),
            Kind::Millis(min, max, _) => {
                format!("an integer from {min} to {max} (milliseconds)")
            }
            Kind::OptionalList(_) => "a string or a list of strings".to_owned(),
            Kind::OptionalPath(_) | Kind::Path(_) => "a path".to_owned(),
            Kind::PowerOfTwo(min, max, _) => format!("a power of two from {min} to {max}"),
            Kind::Root(_) => format!("a path, or \"{SYSTEM}\""),
            Kind::Secret(_) => format!("a string of at least {SECRET_LEN_MIN} bytes"),
            Kind::Flag(_) | Kind::Switch(_) => "true or false".to_owned(),
            Kind::OptionalText(_) | Kind::SharedKey(_) | Kind::Text(_) => "a string".to_owned(),
        }
    }

    /// The error of a value that isn't what it must be.
    pub(super) fn refuse(&self, found: &str, place: &str) -> ConfigError {
        if let Kind::Routes(_) = self.kind
            && let Err(problem) = recordings::parse_routes(found)
        {
            let problem = printable(&problem);
            return ConfigError::Problems(vec![format!(
                "{place}: {}: {problem}",
                self.full_name()
            )]);
        }
        let units = match self.kind {
            Kind::Millis(..) => ", or a duration in that range such as 20s",
            _ if self.is_size() => ", or a size in that range such as 16MiB",
            _ => "",
        };
        let plain = self.normalise(found);
        ConfigError::Range {
            place: place.to_owned(),
            key: self.full_name(),
            wanted: self.wanted() + units,
            found: match self.kind {
                _ if found.is_empty() => "empty".to_owned(),
                Kind::Secret(_) | Kind::SecretList(_) | Kind::SharedKey(_) => {
                    "the given value (redacted)".to_owned()
                }
                _ if !units.is_empty() && plain != found.trim() => {
                    format!("{} ({plain})", found.trim())
                }
                _ => printable(found),
            },
        }
    }

    /// The key, its default and its description, for `docs/configuration.md`.
    #[cfg(test)]
    pub(super) fn row(&self) -> Vec<String> {
        let default = self.value(&Settings::default());
        let mut fitted = Settings::default();
        fitted.fit_to(super::Capacity {
            memory_bytes: 0,
            open_files: 100,
        });
        let default = match default {
            _ if default != self.value(&fitted) => "[derived](limits.md#capacity)".to_owned(),
            Some(value) => format!("`{value}`"),
            None => "unset".to_owned(),
        };
        let description = match self.notable_values() {
            Some(values) => format!("{} Must be {values}.", self.about),
            None => self.about.to_owned(),
        };
        vec![format!("`{}`", self.name), default, description]
    }

    /// The valid values, unless the general rules of `docs/configuration.md` give them.
    #[cfg(test)]
    fn notable_values(&self) -> Option<String> {
        use super::keys::limits::{DAY_MS, MANY, MANY_32};

        match self.kind {
            Kind::Address(_)
            | Kind::Count(0 | 1, MANY, _)
            | Kind::Count32(0 | 1, MANY_32, _)
            | Kind::Flag(_)
            | Kind::Routes(_)
            | Kind::List(_)
            | Kind::Map(_)
            | Kind::Millis(0 | 1, DAY_MS, _)
            | Kind::OptionalCount(0 | 1, MANY, _)
            | Kind::OptionalPath(_)
            | Kind::OptionalText(_)
            | Kind::Path(_)
            | Kind::SecretList(_)
            | Kind::SharedKey(_)
            | Kind::Switch(_)
            | Kind::Text(_) => None,
            Kind::Count(min, max, _)
            | Kind::Count64(min, max, _)
            | Kind::Millis(min, max, _)
            | Kind::OptionalCount(min, max, _) => Some(format!("from {min} to {max}")),
            Kind::Listener(_) => Some(format!("an address or \"{OFF}\"")),
            _ => Some(self.wanted()),
        }
    }
}

fn within<T: FromStr + PartialOrd>(text: &str, min: T, max: T) -> Option<T> {
    let number = text.parse().ok()?;
    (min..=max).contains(&number).then_some(number)
}

fn split_list(text: &str) -> Vec<String> {
    let items = text.split(',').map(str::trim);
    let given = items.filter(|item| !item.is_empty());
    given.map(str::to_owned).collect()
}

fn capture_mode(text: &str) -> Option<CaptureMode> {
    match text {
        "poll" => Some(CaptureMode::Poll),
        "stream" => Some(CaptureMode::Stream),
        _ => None,
    }
}

fn path(text: &str) -> Option<PathBuf> {
    (!text.is_empty()).then(|| text.into())
}

impl LogFormat {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Json => "json",
            Self::Text => "text",
        }
    }
}

impl FromStr for LogFormat {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        match text {
            "json" => Ok(Self::Json),
            "text" => Ok(Self::Text),
            _ => Err(()),
        }
    }
}
