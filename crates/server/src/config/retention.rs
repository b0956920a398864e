//! The lists `[[documents.retention]]` and `[[events.retention]]`.

mod report;

use std::num::NonZeroU64;
use std::time::Duration;

use toml::{Table, Value};
use wire::DocPath;

use super::{ConfigError, Secret, Settings, age, value};
pub(crate) use report::DescribedRule;

pub(super) const DOCUMENTS: &str = "documents.retention";
pub(super) const EVENTS: &str = "events.retention";

const MAX_VERSIONS: &str = "max_versions";

/// 100 years. A longer age is a mistake in its unit, and could overflow a timestamp.
const AGE_MS_MAX: u64 = 36_500 * 24 * 3_600_000;

/// What the two lists call the parts of a rule.
struct List {
    name: &'static str,
    /// The key that selects what a rule applies to, and a value for it.
    target_key: &'static str,
    target_example: &'static str,
    age_key: &'static str,
    /// What has versions.
    item: &'static str,
}

const DOCUMENT_LIST: List = List {
    name: DOCUMENTS,
    target_key: "path",
    target_example: "/agents/logs/",
    age_key: "archived_max_age_ms",
    item: "document",
};

const EVENT_LIST: List = List {
    name: EVENTS,
    target_key: "scope",
    target_example: "acme/telemetry",
    age_key: "max_age_ms",
    item: "aggregate",
};

/// A rule of either list. It has at least one limit.
struct Rule<T> {
    target: T,
    max_versions: Option<NonZeroU64>,
    max_age: Option<Duration>,
}

/// The key of a rule that is wrong, or an empty one for the whole rule, and the problem.
type Mistake<'a> = (&'a str, String);

impl Settings {
    pub(super) fn read_document_retention(&mut self, rules: &Value) -> Result<(), ConfigError> {
        let rules = self.read_rules(&DOCUMENT_LIST, rules, parse_path)?;
        let rules = rules.into_iter().map(|rule| documents::RetentionRule {
            path: rule.target,
            max_versions: rule.max_versions,
            archived_max_age: rule.max_age,
        });
        self.document_retention = rules.collect();
        Ok(())
    }

    pub(super) fn read_event_retention(&mut self, rules: &Value) -> Result<(), ConfigError> {
        let rules = self.read_rules(&EVENT_LIST, rules, parse_scope)?;
        let rules = rules.into_iter().map(|rule| events::RetentionRule {
            scope: rule.target,
            max_age: rule.max_age,
            max_versions: rule.max_versions,
        });
        self.events.retention = rules.collect();
        self.check_event_exemptions()
    }

    /// Fails if a rule promises to keep events that another would remove.
    fn check_event_exemptions(&self) -> Result<(), ConfigError> {
        let rules = self.events.retention.iter().enumerate();
        for (index, rule) in rules.clone() {
            for (wider_index, wider) in rules.clone() {
                if let Some(limit) = rule.limit_overridden_by(wider) {
                    let problem = format!(
                        "the `{limit}` of the rule at {} applies to every aggregate of a type; set \
                         the same or less here, or give these aggregates a type of their own",
                        self.location_of(&format!("{EVENTS}.{wider_index}"))
                    );
                    return Err(self.rule_error(&EVENT_LIST, index, ("scope", problem)));
                }
            }
        }
        Ok(())
    }

    /// Shows each rule at a start, since it removes data without a request.
    pub(crate) fn log_retention(&self) {
        for rule in &self.document_retention {
            let path = rule.path.to_string();
            let archived_max_age = rule.archived_max_age.map(age::print);
            let max_versions = rule.max_versions;
            tracing::info!(path, max_versions, archived_max_age, "documents expire");
        }
        for rule in &self.events.retention {
            let scope = rule.scope.to_string();
            let max_age = rule.max_age.map(age::print);
            let max_versions = rule.max_versions;
            tracing::info!(scope, max_versions, max_age, "events expire");
        }
    }

    /// Both lists as TOML. It is empty without rules, and does not depend on their order.
    pub(super) fn print_retention(&self) -> String {
        let printed = [DOCUMENTS, EVENTS].map(|name| self.values.get(name)?.as_ref());
        let printed = printed.into_iter().flatten();
        printed
            .map(|text| text.as_str().to_owned() + "\n")
            .collect()
    }

    fn read_rules<T: PartialEq + ToString>(
        &mut self,
        list: &List,
        tables: &Value,
        parse_target: fn(&str) -> Result<T, String>,
    ) -> Result<Vec<Rule<T>>, ConfigError> {
        let name = list.name;
        let not_a_list = || {
            ConfigError::Problems(vec![format!(
                "{}: {name} is a list of rules; start each with [[{name}]], in double brackets",
                self.location_of(name)
            )])
        };
        let mut rules: Vec<Rule<T>> = Vec::new();
        for (index, table) in tables.as_array().ok_or_else(not_a_list)?.iter().enumerate() {
            let locate = |mistake| self.rule_error(list, index, mistake);
            let table = table.as_table().ok_or_else(not_a_list)?;
            let rule = list.parse(table, parse_target).map_err(locate)?;
            if let Some(first) = rules.iter().position(|other| other.target == rule.target) {
                let problem = format!(
                    "the rule at {} has the same {}; merge the two",
                    self.location_of(&format!("{name}.{first}")),
                    list.target_key
                );
                return Err(locate((list.target_key, problem)));
            }
            rules.push(rule);
        }
        self.require_units(list, tables);
        let mut printed = Vec::from_iter(rules.iter().map(|rule| list.print(rule)));
        printed.sort_unstable();
        if !printed.is_empty() {
            // A reload compares these values, and so reports that a change needs a restart.
            self.values
                .insert(name.to_owned(), Secret::shared(&printed.concat()));
        }
        Ok(rules)
    }

    fn require_units(&mut self, list: &List, tables: &Value) {
        for (index, table) in tables.as_array().into_iter().flatten().enumerate() {
            let typed = table.get(list.age_key).map(value::text);
            if let Some(problem) = age::missing_unit(list.age_key, &typed.unwrap_or_default(), "") {
                let message = self.rule_error(list, index, (list.age_key, problem));
                self.refusals.add(message.to_string());
            }
        }
    }

    fn rule_error(&self, list: &List, index: usize, (key, problem): Mistake<'_>) -> ConfigError {
        let rule = format!("{}.{index}", list.name);
        let location = self.locations.get(&format!("{rule}.{key}"));
        let location = location.or_else(|| self.locations.get(&rule));
        let subject = format!("{}.{key}", list.name);
        ConfigError::Problems(vec![format!(
            "{}: {}: {problem}",
            location.unwrap_or_default(),
            subject.trim_end_matches('.')
        )])
    }
}

impl List {
    fn parse<'a, T>(
        &self,
        table: &'a Table,
        parse_target: fn(&str) -> Result<T, String>,
    ) -> Result<Rule<T>, Mistake<'a>> {
        let keys = [self.target_key, MAX_VERSIONS, self.age_key];
        if let Some(unknown) = table.keys().find(|key| !keys.contains(&key.as_str())) {
            let problem = format!("unknown key; expected `{}`", keys.join("`, `"));
            return Err((unknown, problem));
        }
        let target = match table.get(self.target_key) {
            Some(Value::String(text)) if !text.is_empty() => parse_target(text),
            Some(other) => Err(format!("{other} is not a {}", self.target_key)),
            None => Err("missing".to_owned()),
        };
        let target = target.map_err(|problem| {
            let example = format!("{} = \"{}\"", self.target_key, self.target_example);
            (
                self.target_key,
                format!("{problem}; write it as in {example}"),
            )
        })?;
        let max_versions = limit(table, MAX_VERSIONS, value::integer, "a positive integer")?;
        let wanted = format!("{}, of up to 36500d", age::WANTED);
        let max_age_ms = limit(table, self.age_key, parse_age_ms, &wanted)?;
        if max_versions.is_none() && max_age_ms.is_none() {
            let problem = format!(
                "the rule has no limit; set `{MAX_VERSIONS}` or `{}`, or remove the rule",
                self.age_key
            );
            return Err(("", problem));
        }
        Ok(Rule {
            target,
            max_versions,
            max_age: max_age_ms.map(|age| Duration::from_millis(age.get())),
        })
    }

    fn print<T: ToString>(&self, rule: &Rule<T>) -> String {
        let target = Value::from(rule.target.to_string());
        let mut text = format!("\n[[{}]]\n{} = {target}\n", self.name, self.target_key);
        if let Some(count) = rule.max_versions {
            text += &format!("{MAX_VERSIONS} = {count}\n");
        }
        if let Some(age) = rule.max_age {
            text += &format!("{} = \"{}\"\n", self.age_key, value::print_duration(age));
        }
        text
    }
}

/// Zero is refused, because it could mean either "keep nothing" or "no limit".
fn limit(
    table: &Table,
    key: &'static str,
    parse: fn(&str) -> Option<u64>,
    wanted: &str,
) -> Result<Option<NonZeroU64>, Mistake<'static>> {
    let Some(value) = table.get(key) else {
        return Ok(None);
    };
    let number = match value {
        Value::String(text) => parse(text.trim()),
        Value::Integer(number) => parse(&number.to_string()),
        _ => None,
    };
    let problem = || format!("expected {wanted}, not {value}; for no limit, omit the key");
    let number = number.and_then(NonZeroU64::new);
    number.map(Some).ok_or_else(|| (key, problem()))
}

fn parse_age_ms(text: &str) -> Option<u64> {
    value::milliseconds(text).filter(|age| *age <= AGE_MS_MAX)
}

fn parse_path(text: &str) -> Result<DocPath, String> {
    if text.contains('*') {
        return Err("a rule covers everything below its path, and takes no `*`".to_owned());
    }
    let path = DocPath::parse(text).map_err(|error| error.to_string())?;
    Ok(path.composed())
}

fn parse_scope(text: &str) -> Result<events::Scope, String> {
    if text.contains(';') {
        return Err("a rule takes no options after `;`".to_owned());
    }
    let scope = text.parse::<events::Scope>();
    scope.map_err(|fault| fault.detail.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOGS: &str = "[[documents.retention]]\npath = '/logs/'\nmax_versions = 10\n";
    const TASKS: &str = "[[documents.retention]]\npath = '/tasks'\narchived_max_age_ms = '7d'\n";
    const ACME: &str = "[[events.retention]]\nscope = 'acme/cart'\nmax_age_ms = '500ms'\n";

    fn read(text: &str) -> Result<Settings, String> {
        let mut settings = Settings::default();
        let read = settings.read_text("FILE", text);
        read.map(|()| settings).map_err(|error| error.to_string())
    }

    #[test]
    fn a_type_can_be_exempt_from_a_wider_rule_but_an_aggregate_cannot() {
        let rule = |scope| format!("[[events.retention]]\nscope = '{scope}'\nmax_versions = 9\n");
        let wide = ACME.replace("acme/cart", "acme");
        assert!(read(&format!("{wide}{}", rule("acme/cart"))).is_ok());
        let error = read(&format!("{wide}{}", rule("acme/cart/7"))).unwrap_err();
        assert!(
            error.contains("the `max_age_ms` of the rule at FILE:1"),
            "{error}"
        );
    }

    #[test]
    fn rules_are_read_back_from_the_printed_settings() {
        let written = read(&format!("{LOGS}{TASKS}{ACME}")).unwrap();
        let printed = read(&written.print()).unwrap();
        let documents = [
            documents::RetentionRule {
                path: DocPath::parse("/logs").unwrap(),
                max_versions: NonZeroU64::new(10),
                archived_max_age: None,
            },
            documents::RetentionRule {
                path: DocPath::parse("/tasks").unwrap(),
                max_versions: None,
                archived_max_age: Some(Duration::from_hours(7 * 24)),
            },
        ];
        let events = [events::RetentionRule {
            scope: "acme/cart".parse().unwrap(),
            max_age: Some(Duration::from_millis(500)),
            max_versions: None,
        }];
        for settings in [written, printed] {
            assert_eq!(settings.document_retention, documents);
            assert_eq!(settings.events.config().unwrap().retention, events);
        }
    }

    #[test]
    fn a_changed_rule_needs_a_restart_and_shows_in_the_digest() {
        let running = read(&format!("{LOGS}{TASKS}")).unwrap();
        let reordered = read(&format!("{TASKS}{LOGS}")).unwrap();
        assert!(running.changes(&reordered).is_empty());
        assert_eq!(
            running.declarations_digest(),
            reordered.declarations_digest()
        );

        let loaded = read(&format!("{LOGS}{ACME}")).unwrap();
        let next = running.reloaded(&loaded, false);
        let needs_restart = Vec::from_iter(next.changes(&loaded).into_keys());
        assert_eq!(needs_restart, [DOCUMENTS, EVENTS]);
        assert_eq!(next.declarations_digest(), running.declarations_digest());
        assert_ne!(next.declarations_digest(), loaded.declarations_digest());
    }

    #[test]
    fn a_mistake_names_its_line_and_its_key() {
        let cases = [
            (
                "path = '/a'\nmax_age_ms = 1",
                "6: documents.retention.max_age_ms: unknown key",
            ),
            (
                "path = '/a'",
                "4: documents.retention: the rule has no limit",
            ),
            ("max_versions = 1", "4: documents.retention.path: missing"),
            ("path = 'a'", "5: documents.retention.path: the path must"),
            (
                "path = '/a/**'",
                "5: documents.retention.path: a rule covers",
            ),
            (
                "path = '/a'\nmax_versions = 0",
                "6: documents.retention.max_versions: expected a positive integer, not 0",
            ),
            (
                "path = '/a'\narchived_max_age_ms = -1",
                "6: documents.retention.archived_max_age_ms: expected a duration",
            ),
            (
                "path = '/a'\narchived_max_age_ms = '1y'",
                "6: documents.retention.archived_max_age_ms: expected a duration",
            ),
            (
                "path = '/logs'\nmax_versions = 1",
                "5: documents.retention.path: the rule at FILE:1 has the same path",
            ),
        ];
        for (rule, expected) in cases {
            let error = read(&format!("{LOGS}[[{DOCUMENTS}]]\n{rule}")).unwrap_err();
            assert!(error.starts_with(&format!("FILE:{expected}")), "{error}");
        }
        for scope in ["", "a/b/c/d", "acme;op=append", "events:acme/cart/*"] {
            let text = format!("{ACME}[[{EVENTS}]]\nscope = '{scope}'\nmax_versions = 1");
            let error = read(&text).unwrap_err();
            assert!(
                error.starts_with("FILE:5: events.retention.scope: "),
                "{error}"
            );
        }
        let error = read("[events.retention]\nscope = 'acme'").unwrap_err();
        assert!(error.contains("[[events.retention]]"), "{error}");
    }
}
