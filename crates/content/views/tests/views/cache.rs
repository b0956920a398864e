//! Reads finish in any order among changes and gaps. The cache must never return a stale value.

use std::time::{Duration, Instant};

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use views::{Cache, CacheKey, Cacheable};
use wire::ContentHash;

use crate::{path, seeded};

const PATHS: [&str; 4] = ["/a.md", "/b.md", "/dir/c.md", "/dir"];
const AGE_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, PartialEq)]
struct Body(Bytes);

impl Cacheable for Body {
    fn heap_bytes(&self) -> usize {
        0
    }

    fn content(&mut self) -> Option<(ContentHash, &mut Bytes)> {
        Some((ContentHash::of(&self.0), &mut self.0))
    }
}

fn key(document: usize) -> CacheKey {
    (path(PATHS[document]), None)
}

fn body(version: u8) -> Body {
    Body(vec![version; 100].into())
}

proptest! {
    #![proptest_config(seeded(200))]

    #[test]
    fn a_cached_value_is_current(
        bytes_max in 500..4000_usize,
        steps in vec((0..8, 0..4_usize), 1..100),
    ) {
        let (mut cache, now) = (Cache::new(bytes_max, AGE_MAX), Instant::now());
        // The directory's listing changes with the document in it.
        let (mut versions, mut reads) = ([0_u8; 3], Vec::new());
        for (step, n) in steps {
            match step {
                0..3 => reads.push((n, body(versions[n.min(2)]), cache.ticket())),
                3..5 if !reads.is_empty() => {
                    let (n, value, ticket) = reads.swap_remove(n % reads.len());
                    let is_current = value == body(versions[n.min(2)]);
                    cache.insert(key(n), value, ticket, now);
                    if is_current && bytes_max > 700 {
                        prop_assert!(cache.get(&key(n), now).is_some());
                    }
                }
                5 | 6 => {
                    versions[n.min(2)] += 1;
                    cache.invalidate(&key(n.min(2)).0);
                }
                7 if n == 0 => {
                    versions = versions.map(|version| version + 1);
                    cache.clear();
                }
                _ => {}
            }
            prop_assert!(cache.bytes() <= bytes_max);
            for n in 0..PATHS.len() {
                let cached = cache.get(&key(n), now);
                prop_assert!(cached.is_none_or(|it| it == body(versions[n.min(2)])));
            }
        }
        (0..3).for_each(|n| cache.invalidate(&key(n).0));
        prop_assert_eq!(cache.bytes(), 0);
    }
}

#[test]
fn a_change_counts_after_it_has_left_the_recent_ones() {
    let (mut cache, now) = (Cache::new(10_000, AGE_MAX), Instant::now());
    let ticket = cache.ticket();
    cache.invalidate(&key(0).0);
    (0..5000).for_each(|_| cache.invalidate(&key(1).0));
    cache.insert(key(0), body(1), ticket, now);
    assert_eq!(cache.get(&key(0), now), None);
}

#[test]
fn content_is_found_by_hash_while_it_is_readable_and_young() {
    let (mut cache, now) = (Cache::new(10_000, AGE_MAX), Instant::now());
    cache.insert(key(0), body(1), cache.ticket(), now);
    let hash = ContentHash::of(&body(1).0);
    assert_eq!(cache.get_by_hash(&hash, &|_| false, now), None);
    assert_eq!(cache.get_by_hash(&hash, &|_| true, now), Some(body(1)));
    assert_eq!(cache.get_by_hash(&hash, &|_| true, now + AGE_MAX), None);
}
