//! Several scopes read as one.

use feed::{Merged, Next, Outlet};
use wire::GapReason;

use super::{Note, assert_gap, cursor, empty_feed, exact, ready};

const RING_LEN: usize = 8;

/// The places of the changes up to the next idle.
fn read(merged: &mut Merged<Note>) -> Vec<u64> {
    let mut seqs = Vec::new();
    while let Next::Change(slot) = merged.next() {
        seqs.push(slot.seq().get());
    }
    assert!(matches!(merged.next(), Next::Idle));
    seqs
}

#[test]
fn changes_come_in_their_order_whichever_scope_they_are_in() {
    let feed = empty_feed(RING_LEN);
    let mut merged = Merged::open_at_head(&feed, &[exact("/a"), exact("/b")], &Outlet::new());
    for name in ["/b", "/a", "/c", "/b"] {
        feed.publish(Note(name));
    }
    assert_eq!(read(&mut merged), [1, 2, 4]);
    assert_eq!(merged.position(), cursor(4));
}

#[test]
fn a_reader_that_was_lapped_goes_on_under_the_names_it_had() {
    let feed = empty_feed(RING_LEN);
    let outlet = Outlet::new();
    let mut merged = Merged::open_at_head(&feed, &[exact("/a"), exact("/b")], &outlet);
    let tokens: Vec<_> = merged.tokens().collect();
    for _ in 0..RING_LEN {
        feed.publish(Note("/b"));
        feed.publish(Note("/a"));
    }
    assert_gap(&merged.next(), GapReason::Lapped, &cursor(16));
    assert!(read(&mut merged).is_empty());
    ready(&outlet);
    for (name, token) in ["/a", "/b"].into_iter().zip(tokens) {
        let seq = feed.publish(Note(name)).get();
        assert_eq!(ready(&outlet), [token]);
        assert_eq!(read(&mut merged), [seq]);
    }
}
