//! Runs the current step of a *group*: a single read, or the totals of an N+1 loop.
//!
//! ```text
//! select sum(minutes) from entries where task = 1  ┐  SELECT id, task, minutes FROM entries
//! select sum(minutes) from entries where task = 2  ┘  WHERE task = 1 OR task = 2
//! ```
//!
//! If those rows cannot be divided among the reads, each lists its own in the next round trip.

use std::sync::Arc;
use std::time::Duration;

use database::Row;

use super::{Read, SessionStatement, Step};
use crate::limits::Limits;
use crate::routing::JointTrace;

pub(crate) fn all(reads: &[Read]) -> impl Iterator<Item = &[Read]> {
    let can_join = |read: &Read| matches!(read.step, Step::Totals(_)) && !read.traces_alone;
    reads.chunk_by(move |left, right| {
        can_join(left) && can_join(right) && Arc::ptr_eq(&left.query, &right.query)
    })
}

/// There are none once its reads are complete.
pub(crate) fn statements(group: &[Read], limits: &Limits) -> Vec<SessionStatement> {
    let [read] = group else {
        return vec![(None, joint_trace(group).statement())];
    };
    let statements = read.statements(read.query.limits(limits));
    std::iter::repeat(read.session()).zip(statements).collect()
}

/// Takes the results of [`statements`], which have run for `duration` for each read.
pub(crate) fn advance(
    group: &mut [Read],
    results: Vec<Vec<Row>>,
    duration: Duration,
    limits: &Limits,
) {
    let advance = |read: &mut Read, results| {
        let query = read.query.clone();
        read.advance(results, duration, query.limits(limits));
    };
    if let [read] = group {
        return advance(read, results);
    }
    let Some(shares) = joint_trace(group).split(&results[0]) else {
        return group.iter_mut().for_each(|read| read.traces_alone = true);
    };
    for (read, rows) in group.iter_mut().zip(shares) {
        advance(read, vec![rows]);
    }
}

fn joint_trace(group: &[Read]) -> JointTrace<'_> {
    let sets = group.iter().map(|read| &read.contents.read_set).collect();
    JointTrace { sets }
}
