//! Resuming on another node of a cluster, and what a subscriber learns there about lag.

use feed::Outlet;
use serde_json::{Value as Json, json};
use source::{Batch, ReadStatus, Since};
use wire::Cursor;

use super::*;

/// A node on which the result `id` has `rows` at `seq`, in that order.
fn node(sql: &str, id: u8, rows: &[i64], seq: u64) -> (Matcher, OutputGuard) {
    let schema = "create table t (id integer primary key, team integer)";
    let mut query = plan(schema, &[("q", "true", sql)]).remove(0);
    query.definition = DEFINITION;
    query.generation.set("g".into()).unwrap();
    let mut matcher = Matcher::new(Limits::default());
    let output = acquire(&mut matcher, query, [id; 16]);
    matcher.start("d", true, seq);
    let round = begin(&mut matcher);
    assert!(!finish(&mut matcher, round, rows, Visibility::UpTo(seq)));
    (matcher, output)
}

fn cursor_of(output: &Output, member: &str) -> Cursor {
    let snapshot: Json = serde_json::from_slice(&output.snapshot()).unwrap();
    snapshot[member].as_str().unwrap().parse().unwrap()
}

fn rendered(output: &Output) -> Cursor {
    cursor_of(output, "portable_cursor")
}

/// What a subscriber receives that resumes from `cursor`.
fn resume(output: &OutputGuard, cursor: &Cursor) -> Vec<Json> {
    let (reader, start) = output.open(&Since::After(cursor.clone()), &Outlet::new());
    assert_eq!(start.is_resumed, start.gap.is_none());
    let mut batch = Batch::default();
    assert_eq!(reader.next(&mut batch), ReadStatus::Idle);
    let opening = start.snapshots.iter().map(|snapshot| &snapshot.data);
    let frames = opening.chain(batch.iter().map(|item| &item.data));
    let gap = start.gap.map(|_| json!({"op": "gap"}));
    gap.into_iter()
        .chain(frames.map(|frame| serde_json::from_slice(frame).unwrap()))
        .collect()
}

fn ops(frames: &[Json]) -> Vec<&str> {
    Vec::from_iter(frames.iter().filter_map(|frame| frame["op"].as_str()))
}

#[test]
fn a_rendered_cursor_resumes_only_the_same_rows_of_the_same_result() {
    for sql in [WINDOW, RE_EXECUTED] {
        let cursor = rendered(&node(sql, 1, &[1, 2], 10).1);
        for seq in [9, 12] {
            let (_matcher, output) = node(sql, 1, &[1, 2], seq);
            let epoch = History::decode(&output.saved(true).data).unwrap().epoch;
            let own = format!("{epoch}:{seq}");
            let empty = json!({"op": "patch", "cursor": own, "set": [], "drop": []});
            assert_eq!(resume(&output, &cursor), [empty]);
        }
        for (id, rows) in [(1, &[1][..]), (1, &[1, 3]), (2, &[1, 2])] {
            let frames = resume(&node(sql, id, rows, 12).1, &cursor);
            assert_eq!(ops(&frames), ["gap", "snapshot"], "{sql} {id} {rows:?}");
        }
    }
}

#[test]
fn a_plain_cursor_changes_its_epoch_only_with_a_gap_and_a_snapshot() {
    let (_matcher, output) = node(RE_EXECUTED, 1, &[1, 2], 10);
    let cursor = cursor_of(&output, "cursor");
    assert!(resume(&output, &cursor).is_empty());
    let frames = resume(&node(RE_EXECUTED, 1, &[1, 2], 10).1, &cursor);
    assert_eq!(ops(&frames), ["gap", "snapshot"]);
}

#[test]
fn another_order_at_the_same_position_is_another_list() {
    let cursor = rendered(&node(RE_EXECUTED, 1, &[1, 2], 10).1);
    let frames = resume(&node(RE_EXECUTED, 1, &[2, 1], 10).1, &cursor);
    assert_eq!(ops(&frames), ["gap", "snapshot"]);
}

#[test]
fn a_rendered_cursor_has_a_known_value_and_gets_a_patch_from_a_history_that_covers_it() {
    let (mut matcher, output) = node(WINDOW, 0, &[1], 10);
    let cursor = rendered(&output);
    assert_eq!(cursor.to_string(), "d.c88c4afe3d53.925b0aed2e16b8de:10");
    set(&mut matcher, 11, 2, 1);
    let frames = resume(&output, &cursor);
    assert_eq!(ops(&frames), ["patch", "patch"]);
    assert_eq!(frames[1]["set"][0]["key"], json!(["2"]));
}

#[test]
fn a_resume_reports_the_lag_only_if_the_result_has_ever_lagged() {
    let (_matcher, output) = node(WINDOW, 0, &[1], 10);
    let cursor = "d.c88c4afe3d53:10".parse().unwrap();
    assert!(resume(&output, &cursor).is_empty());
    for is_lagging in [true, false] {
        output.set_lagging(is_lagging);
        let frames = resume(&output, &cursor);
        assert_eq!(ops(&frames), ["beat"]);
        assert_eq!(frames[0]["lagging"], is_lagging);
    }
}
