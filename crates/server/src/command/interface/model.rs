//! The format of `tidings check --json`, which later releases must be able to read.

use std::collections::BTreeMap;

use channels::ParamKind;
use rows::{ColumnInfo, Manifest, MutationSpec, ParamInfo, RecordTypes};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use wire::ChannelScope;

use crate::config::Settings;

const VERSION: u32 = 1;

/// Everything in the configuration that a client's code depends on.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Interface {
    version: u32,
    pub(super) queries: Vec<Item>,
    pub(super) mutations: Vec<Item>,
    pub(super) channels: Vec<Item>,
    /// Each policy by its configuration key.
    #[serde(default)]
    pub(super) policies: BTreeMap<String, String>,
    /// Only for `tidings types`.
    #[serde(skip)]
    pub(super) records: RecordTypes,
}

/// A query, a mutation or a channel.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Item {
    pub(super) name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) description: Option<String>,
    pub(super) params: Vec<ParamInfo>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) ignored_params: Vec<String>,
    #[serde(rename = "type", skip_serializing_if = "String::is_empty")]
    pub(super) entity: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) columns: Vec<ColumnInfo>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) key: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) events: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) records: Vec<String>,
    /// Any of `history`, `presence` and `publish`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) features: Vec<String>,
    /// By a mutation's parameter, the channel's parameter that `publish` fills with it. Only for
    /// `tidings types`, since the server accepts any value that makes a valid topic.
    #[serde(skip)]
    pub(super) topic_params: BTreeMap<String, ParamInfo>,
    /// An HTTP action.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    action: bool,
    /// Absent from older files, in which every action accepts any parameters.
    #[serde(skip_serializing_if = "Option::is_none")]
    accepts_any_params: Option<bool>,
}

impl Item {
    pub(super) fn accepts_any_params(&self) -> bool {
        self.accepts_any_params.unwrap_or(self.action)
    }
}

impl Interface {
    pub(super) fn new(manifest: Option<Manifest>, settings: &Settings) -> anyhow::Result<Self> {
        let manifest = manifest.unwrap_or_default();
        let config = settings.rows()?;
        let declared = settings.channels.declarations()?;
        let mut channels: Vec<_> = declared.iter().map(|it| channel(it, &config)).collect();
        channels.sort_by(|a, b| a.name.cmp(&b.name));
        let mut mutations: Vec<Item> = serde_json::from_value(json!(manifest.mutations))?;
        for mutation in &mut mutations {
            if let Some(spec) = config.mutations.get(&mutation.name) {
                mutation.topic_params = topic_params(spec, &channels);
            }
        }
        Ok(Self {
            version: VERSION,
            queries: serde_json::from_value(json!(manifest.queries))?,
            mutations,
            channels,
            policies: policies(settings, &config),
            records: manifest.records,
        })
    }

    pub(super) fn parse(text: &str) -> anyhow::Result<Self> {
        let interface: Self = serde_json::from_str(text.trim_start_matches('\u{feff}'))?;
        let version = interface.version;
        anyhow::ensure!(version == VERSION, "unsupported format version {version}");
        Ok(interface)
    }

    pub(super) fn sections(&self) -> [(&'static str, &[Item]); 3] {
        [
            ("queries", &self.queries),
            ("mutations", &self.mutations),
            ("channels", &self.channels),
        ]
    }
}

/// The types that a JSON Schema allows. Empty if it allows any.
pub(super) fn json_types(schema: &Value) -> Vec<&str> {
    match &schema["type"] {
        Value::Array(names) => names.iter().filter_map(Value::as_str).collect(),
        name => name.as_str().into_iter().collect(),
    }
}

fn policies(settings: &Settings, config: &rows::Config) -> BTreeMap<String, String> {
    let mut all = Vec::new();
    for (name, spec) in &config.queries {
        all.push((format!("queries.{name}.policy"), spec.policy.clone()));
    }
    for (name, spec) in &config.mutations {
        all.push((format!("mutations.{name}.policy"), spec.policy.clone()));
    }
    for (name, spec) in &config.entities {
        all.push((format!("entities.{name}.shape"), spec.shape.clone()));
    }
    all.extend(settings.channels.policies());
    all.extend(settings.events.policies());
    let one_line = |text: String| text.split_whitespace().collect::<Vec<_>>().join(" ");
    all.into_iter()
        .filter_map(|(key, text)| Some((key, one_line(text?))))
        .collect()
}

fn topic_params(mutation: &MutationSpec, channels: &[Item]) -> BTreeMap<String, ParamInfo> {
    let mut filled = BTreeMap::new();
    for entry in &mutation.publish {
        let Ok(topic) = entry.channel.parse::<ChannelScope>() else {
            continue;
        };
        let channel = channels.iter().find(|channel| channel.name == topic.name());
        for param in channel.iter().flat_map(|channel| &channel.params) {
            let value = topic.param(&param.name).unwrap_or_default();
            let placeholder = value.strip_prefix('{');
            if let Some(name) = placeholder.and_then(|rest| rest.strip_suffix('}')) {
                filled.insert(name.to_owned(), param.clone());
            }
        }
    }
    filled
}

fn channel(declared: &channels::Declaration, config: &rows::Config) -> Item {
    let params = declared.params().map(|(name, kind)| ParamInfo {
        name: name.to_owned(),
        kind: match kind {
            ParamKind::Int => "int".into(),
            ParamKind::Text => "text".into(),
        },
        list: false,
        optional: false,
        nullable: false,
        labels: Vec::new(),
        default: None,
    });
    let features = [
        declared.history().map(|_| "history"),
        declared.has_presence().then_some("presence"),
        declared.is_open_to_sockets().then_some("publish"),
    ];
    Item {
        name: declared.name().to_owned(),
        params: params.collect(),
        events: declared.events().map(str::to_owned).collect(),
        records: config.channels[declared.name()].records.clone(),
        features: features.into_iter().flatten().map(str::to_owned).collect(),
        ..Item::default()
    }
}
