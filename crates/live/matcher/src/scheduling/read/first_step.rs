//! Chooses how a read begins.

use super::{Contents, Purpose, Read, Step, Target, Tracing};
use crate::routing::Tracer;

/// The most partitions that are read one by one. Without an index, each costs as much as them all.
const PARTITIONS_MAX: usize = 4;

impl Read {
    /// Takes the step that [`start`](Self::start) would, unless the snapshot has further commits.
    /// It serves only for its statements, and to judge their failure.
    pub(in crate::scheduling) fn guess_start(&mut self) {
        self.step = self.first_step();
    }

    /// Takes the first step, once the read set has every commit that the snapshot includes.
    pub(in crate::scheduling) fn start(&mut self) {
        let read_set = &mut self.contents.read_set;
        self.was_stale = !read_set.is_clean();
        // A window's read set is new in most reads, so the matcher judges its check.
        if self.was_stale && self.query.plan.window.is_err() {
            self.purpose = Purpose::Update;
        }
        if self.fingerprint.is_some() || self.is_check_due && self.was_stale {
            // Only whole reads and traces can be compared.
            read_set.invalidate();
        }
        self.step = match self.first_step() {
            Step::Trace(_) => self.start_trace(None),
            Step::Totals(_) => Step::Totals(self.new_tracer(None)),
            step => step,
        };
    }

    /// Its tracer is only a [preview](Tracer::preview).
    fn first_step(&self) -> Step {
        let Contents { rows, read_set, .. } = &*self.contents;
        if self.fingerprint.is_some() {
            let has_constants = read_set.constants.len() == read_set.plan.constants.len();
            return if has_constants && self.target == Target::Trace {
                Step::Trace(Tracer::preview(read_set))
            } else if has_constants && self.can_compute_totals() {
                Step::Totals(Tracer::preview(read_set))
            } else {
                Step::Whole
            };
        }
        let count_max = (rows.records.len() / 4).clamp(1, PARTITIONS_MAX);
        let partitioning = self.partitioning();
        let can_select_one = partitioning.is_some_and(|plan| plan.select_one.is_some());
        match read_set.dirty_partitions() {
            Some(dirty) if can_select_one && (1..=count_max).contains(&dirty.len()) => {
                Step::Partitions(dirty.iter().cloned().collect())
            }
            _ => Step::Whole,
        }
    }

    /// Later reads run the statement, so that a wrong total would cause a refetch, and not hide
    /// every change.
    fn can_compute_totals(&self) -> bool {
        let plan = self.query.plan.recorded.as_ref();
        self.is_first
            && self.polled_at.is_none()
            && self.contents.tracing == Tracing::On
            && plan.is_some_and(|plan| plan.single_read.has_totals())
    }
}
