//! The fewest moves that turn one list into another.

/// For each item of the new list, the index to insert it at, or `None` if it stays where it is.
///
/// `old` has each item's index in the old list. The receiver removes the items that are gone, and
/// then moves or inserts one item at a time, so an index also counts items that are yet to move.
pub(crate) fn placements(old: &[Option<usize>]) -> Vec<Option<usize>> {
    let stays = longest_increasing(old);
    let mut pending: Vec<_> = old
        .iter()
        .zip(&stays)
        .filter_map(|(old, stays)| old.filter(|_| !stays))
        .collect();
    pending.sort_unstable();
    // The old index of the last item that stayed.
    let mut anchor = 0;
    let place = |(index, old): (usize, &Option<usize>)| {
        match *old {
            Some(old) if stays[index] => {
                anchor = old;
                return None;
            }
            Some(old) => _ = pending.remove(pending.partition_point(|it| *it < old)),
            None => {}
        }
        Some(index + pending.partition_point(|it| *it < anchor))
    };
    old.iter().enumerate().map(place).collect()
}

/// Marks a longest increasing subsequence.
fn longest_increasing(values: &[Option<usize>]) -> Vec<bool> {
    // For each length, the index at which the best subsequence of that length ends.
    let mut ends: Vec<usize> = Vec::new();
    let mut previous = vec![None; values.len()];
    for (index, value) in values.iter().enumerate().filter(|(_, it)| it.is_some()) {
        let length = ends.partition_point(|end| values[*end] < *value);
        previous[index] = ends[..length].last().copied();
        match ends.get_mut(length) {
            Some(end) => *end = index,
            None => ends.push(index),
        }
    }
    let mut marks = vec![false; values.len()];
    for index in std::iter::successors(ends.pop(), |it| previous[*it]) {
        marks[index] = true;
    }
    marks
}
