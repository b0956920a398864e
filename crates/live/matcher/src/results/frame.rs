//! Encodes the frames of a result, as JSON objects without `scope`.

use bytes::Bytes;
use database::Value;
use wire::Cursor;

use crate::query::Query;
use crate::results::history::{Entry, Patch};
use crate::results::output::State;
use crate::results::record::{write_json, write_list, write_row};

/// All rows, which are those at `cursor`.
pub(super) fn snapshot(state: &State, cursor: &Cursor, portable: Option<&Cursor>) -> Bytes {
    let query = &*state.query;
    let seq = cursor.seq.get();
    let kind = serde_json::json!(query.record_type);
    let plan = query.plan_name();
    let lagging = lagging(state);
    let portable = portable.map_or_else(String::new, |cursor| {
        format!(r#""portable_cursor":"{cursor}","#)
    });
    let persist = match query.is_persistent {
        true => r#""persist":true,"#,
        false => "",
    };
    let origins = if query.origins.is_empty() {
        String::new()
    } else {
        format!(r#""origins":{},"#, serde_json::json!(query.origins))
    };
    let mut out = Vec::from(match query.is_channel() {
        true => format!(
            r#"{{"op":"records","type":{kind},"version":{seq},"reset":true,"remove":[],"adopt":"#
        ),
        false => {
            let start = format!(r#"{{"op":"snapshot","cursor":"{cursor}","type":{kind}"#);
            format!(r#"{start},"plan":"{plan}",{portable}{persist}{lagging}{origins}"rows":"#)
        }
    });
    write_list(b"[]", &state.history.rows, &mut out, |entry, out| {
        write_entry(query, entry, &[], None, out)
    });
    out.push(b'}');
    out.into()
}

/// The changes that lead to the rows at `seq`.
pub(super) fn patch(state: &State, patch: &Patch, seq: u64, is_grouped: bool) -> Bytes {
    let query = &*state.query;
    let epoch = &state.history.epoch;
    let lagging = lagging(state);
    let grouped = if is_grouped { r#""grouped":true,"# } else { "" };
    let mut out = Vec::from(match query.is_channel() {
        true => {
            let kind = serde_json::json!(query.record_type);
            format!(r#"{{"op":"records","type":{kind},"version":{seq},"adopt":"#)
        }
        false => format!(r#"{{"op":"patch","cursor":"{epoch}:{seq}",{grouped}{lagging}"set":"#),
    });
    write_list(b"[]", &patch.set, &mut out, |set, out| {
        match query.is_channel() {
            true => write_entry(query, &set.entry, &[], None, out),
            false => {
                let old = set.old.as_ref().map_or(&[][..], |it| &it.values);
                write_entry(query, &set.entry, old, set.at, out);
            }
        }
    });
    let member = if query.is_channel() {
        r#","remove":"#
    } else {
        r#","drop":"#
    };
    out.extend(member.bytes());
    write_list(b"[]", &patch.drop, &mut out, |key, out| {
        out.extend(key.bytes())
    });
    out.push(b'}');
    out.into()
}

/// A heartbeat that reports whether the result lags. The sync protocol requires `cursors`.
pub(super) fn lag(cursor: &Cursor, is_lagging: bool) -> Bytes {
    format!(r#"{{"op":"beat","cursor":"{cursor}","cursors":{{}},"lagging":{is_lagging}}}"#).into()
}

const fn lagging(state: &State) -> &'static str {
    match state.is_lagging {
        true => r#""lagging":true,"#,
        false => "",
    }
}

fn write_entry(query: &Query, entry: &Entry, old: &[Value], at: Option<usize>, out: &mut Vec<u8>) {
    out.extend(br#"{"key":"#);
    out.extend(entry.record.key.bytes());
    out.extend(br#","version":"#);
    write_json(&entry.version, out);
    out.extend(br#","row":"#);
    write_row(&query.plan.columns, &entry.record.values, old, out);
    if let Some(at) = at {
        out.extend(br#","at":"#);
        write_json(&at, out);
    }
    out.push(b'}');
}
