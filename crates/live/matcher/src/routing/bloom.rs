//! A Bloom filter of terms, which are already keyed hashes.

use crate::limits::lowered_in_tests;

/// With [`PROBES`], a new filter has 0.06 % of false positives.
const BITS_PER_TERM: usize = 16;

/// At this density they have risen to 0.3 %. A change probes at most a key and a join value.
const BITS_PER_TERM_MIN: usize = 12;

/// With a single probe, the simulator meets false positives.
const PROBES: u64 = lowered_in_tests(8, 1) as u64;

/// A filter has room for at least this many terms.
const TERMS_MIN: usize = lowered_in_tests(4_096, 4);

#[derive(Debug)]
pub(super) struct Bloom {
    words: Box<[u64]>,
    /// The number of distinct terms, except those that were false positives.
    len: usize,
}

impl Bloom {
    pub(super) fn of(mut terms: Vec<u64>) -> Self {
        terms.sort_unstable();
        terms.dedup();
        let bits = terms.len().max(TERMS_MIN) * BITS_PER_TERM;
        let mut bloom = Self {
            words: vec![0; bits.div_ceil(64)].into(),
            len: 0,
        };
        terms.into_iter().for_each(|term| bloom.insert(term));
        bloom
    }

    pub(super) fn insert(&mut self, term: u64) {
        self.len += usize::from(!self.may_contain(term));
        for (word, mask) in probes(term, self.words.len()) {
            self.words[word] |= mask;
        }
    }

    pub(super) fn may_contain(&self, term: u64) -> bool {
        probes(term, self.words.len()).all(|(word, mask)| self.words[word] & mask != 0)
    }

    /// True if it has too many false positives.
    pub(super) fn is_overfull(&self) -> bool {
        self.len * BITS_PER_TERM_MIN > self.words.len() * 64
    }

    pub(super) fn bytes(&self) -> usize {
        size_of_val(&*self.words)
    }
}

/// The word and the bit of each probe, by double hashing.
fn probes(term: u64, word_count: usize) -> impl Iterator<Item = (usize, u64)> {
    let bit_count = word_count as u128 * 64;
    (0..PROBES).map(move |probe| {
        let hash = term.wrapping_add(term.rotate_left(32).wrapping_mul(probe));
        let bit = ((u128::from(hash) * bit_count) >> 64) as usize;
        (bit / 64, 1 << (bit % 64))
    })
}
