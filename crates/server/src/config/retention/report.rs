//! Puts the rules of retention, and their effect on the stored data, into words.

use std::num::NonZeroU64;

use commands::terminal::printable;
use source::retention::{RuleEffect, Survey};
use toml::Value;

use super::{DOCUMENT_LIST, EVENT_LIST, List};
use crate::config::{Refusals, Settings, age};

/// One rule of either list.
pub(crate) struct DescribedRule {
    list: &'static List,
    index: usize,
    /// Its path or scope, as a [`Survey`] has it.
    target: String,
    /// What it does, as a clause for each limit.
    limits: Vec<String>,
}

impl Settings {
    pub(crate) fn document_rules(&self) -> Vec<DescribedRule> {
        let rules = self.document_retention.iter().enumerate();
        let described = rules.map(|(index, rule)| {
            let by_age = rule.archived_max_age.map(age::print);
            let by_age = by_age.map(|age| format!("is removed {age} after it is archived"));
            DescribedRule {
                list: &DOCUMENT_LIST,
                index,
                target: rule.path.to_string(),
                limits: limits(rule.max_versions, by_age),
            }
        });
        described.collect()
    }

    pub(crate) fn event_rules(&self) -> Vec<DescribedRule> {
        let rules = self.events.retention.iter().enumerate();
        let described = rules.map(|(index, rule)| {
            let by_age = rule.max_age.map(age::print);
            let by_age = by_age.map(|age| format!("loses each version {age} after its commit"));
            DescribedRule {
                list: &EVENT_LIST,
                index,
                target: rule.scope.to_string(),
                limits: limits(rule.max_versions, by_age),
            }
        });
        described.collect()
    }

    /// The location and the meaning of `rule`, and its effect if the data could be read.
    pub(crate) fn describe_rule(&self, rule: &DescribedRule, survey: Option<&Survey>) -> String {
        let item = rule.list.item;
        let location = self.location_of(&format!("{}.{}", rule.list.name, rule.index));
        let (target, limits) = (quoted(&rule.target), rule.limits.join(", and "));
        let meaning = format!("{location}: Each {item} in {target} {limits}.");
        match survey.map(|survey| survey.get(&rule.target).cloned().unwrap_or_default()) {
            Some(effect) => format!("{meaning} {}", describe_effect(&effect, item)),
            None => meaning,
        }
    }

    /// Adds each of the `rules` that matches nothing but data that is spelled otherwise.
    pub(crate) fn refuse_misspelled(
        &self,
        rules: &[DescribedRule],
        survey: &Survey,
        refusals: &mut Refusals,
    ) {
        for rule in rules {
            let Some(correction) = survey.get(&rule.target).and_then(RuleEffect::correction) else {
                continue;
            };
            let (key, correction) = (rule.list.target_key, quoted(correction));
            let problem = format!(
                "{} matches no {}, but differs from {correction} only in case, spaces or \
                 percent-encoding; write `{key} = {correction}`, or give that {key} a rule of its \
                 own",
                quoted(&rule.target),
                rule.list.item,
            );
            let error = self.rule_error(rule.list, rule.index, (key, problem));
            refusals.add(error.to_string());
        }
    }
}

fn limits(max_versions: Option<NonZeroU64>, by_age: Option<String>) -> Vec<String> {
    let by_count = max_versions.map(|kept| match kept.get() {
        1 => "keeps only its newest version".to_owned(),
        kept => format!("keeps its newest {kept} versions"),
    });
    by_count.into_iter().chain(by_age).collect()
}

fn describe_effect(effect: &RuleEffect, item: &str) -> String {
    let removal = match (effect.removed_versions, effect.removed) {
        (0, _) => "nothing".to_owned(),
        (versions, 0) => counted(versions, "version"),
        (versions, whole) => {
            let (versions, whole) = (counted(versions, "version"), counted(whole, item));
            format!("{versions}, including all of {whole}")
        }
    };
    let matched = counted(effect.matched, item);
    let text = format!("The rule matches {matched}, and would now remove {removal}.");
    match &effect.stored_spelling {
        Some(spelling) => format!(
            "{text} It almost matches {}, as in {}, to which no wider rule is applied.",
            counted(effect.spared, item),
            quoted(spelling)
        ),
        None => text,
    }
}

fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// A path, or a scope in its shortest form, as a TOML string.
fn quoted(target: &str) -> String {
    let scope = target.strip_prefix("events:");
    let target = scope.map_or(target, |scope| scope.trim_end_matches("/*"));
    printable(&Value::from(target).to_string())
}
