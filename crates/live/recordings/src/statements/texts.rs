//! Remembers the forms and outlines of recent texts, since most requests repeat them.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use database::Dialect;
use mutex::lock;
use serde_json::Value as Json;
use sql::{Form, Outline, ParamClass};

/// The texts in each map. At this size it is emptied; its values take a few times as much.
const TEXT_BYTES_MAX: usize = 1 << 20;

/// A longer text has its values written out, and is unlikely to return.
const KEPT_LEN_MAX: usize = 32 << 10;

#[derive(Debug, Default)]
pub(super) struct Texts {
    /// Each with the traits of the parameters that it was made for.
    forms: ByText<(Vec<(ParamClass, bool)>, Form)>,
    outlines: ByText<Outline>,
}

impl Texts {
    /// The error has the form `cause; fix`.
    pub(super) fn form(
        &self,
        sql: &str,
        params: &[Json],
        dialect: Dialect,
    ) -> Result<Form, String> {
        let traits = Form::traits(params);
        let known = self.forms.get(sql).filter(|known| known.0 == traits);
        if let Some(form) = known.and_then(|known| known.1.with_values(params)) {
            return Ok(form);
        }
        let form = Form::of_recorded(sql, params, dialect)?;
        self.forms.insert(sql, (traits, form.clone()));
        Ok(form)
    }

    pub(super) fn outline(&self, sql: &str, dialect: Dialect) -> Arc<Outline> {
        let known = self.outlines.get(sql);
        known.unwrap_or_else(|| self.outlines.insert(sql, Outline::of(sql, dialect)))
    }
}

#[derive(Debug)]
struct ByText<T>(Mutex<Entries<T>>);

#[derive(Debug)]
struct Entries<T> {
    values: HashMap<Box<str>, Arc<T>>,
    text_bytes: usize,
}

impl<T> Default for ByText<T> {
    fn default() -> Self {
        Self(Mutex::new(Entries {
            values: HashMap::new(),
            text_bytes: 0,
        }))
    }
}

impl<T> ByText<T> {
    fn get(&self, text: &str) -> Option<Arc<T>> {
        lock(&self.0).values.get(text).cloned()
    }

    fn insert(&self, text: &str, value: T) -> Arc<T> {
        let value = Arc::new(value);
        if text.len() > KEPT_LEN_MAX {
            return value;
        }
        let mut entries = lock(&self.0);
        if entries.text_bytes > TEXT_BYTES_MAX {
            entries.values.clear();
            entries.text_bytes = 0;
        }
        if entries.values.insert(text.into(), value.clone()).is_none() {
            entries.text_bytes += text.len() + size_of::<T>();
        }
        value
    }
}
