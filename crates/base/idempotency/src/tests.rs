//! Repeats, restarts and forgetting, over a disk in memory.

use serde_json::json;
use testkit::disk::CrashingDisk;

use super::*;

const START: &str = "2026-01-01T00:00:00Z";

fn now() -> Timestamp {
    START.parse().unwrap()
}

fn epoch() -> Epoch {
    Epoch::from_random([1; 6])
}

fn digest(text: &str) -> Digest {
    Digest::of(text.as_bytes())
}

fn kept(body: &str) -> StoredResponse {
    StoredResponse {
        status: 201,
        headers: vec![("etag".into(), "\"x\"".into())],
        body: body.into(),
    }
}

fn disk() -> Arc<CrashingDisk> {
    let disk = CrashingDisk::new();
    let own = std::path::Path::new(".tidings");
    disk.create_dir(own).unwrap();
    disk.sync_dir(std::path::Path::new("")).unwrap();
    Arc::new(disk)
}

fn open(disk: &Arc<CrashingDisk>, now: Timestamp, verdict: &Option<Recovery>) -> Keys {
    let storage: Arc<dyn Storage> = disk.clone();
    Keys::open(storage, 4, epoch(), now, &mut |_| verdict.clone()).unwrap()
}

fn begin(keys: &Keys, key: &str, input: &str, now: Timestamp) -> Result<Begun, KeyError> {
    keys.begin(
        (digest(key), Owner::default()),
        digest(input),
        json!({"key": key}),
        now,
    )
}

fn fresh(keys: &Keys, key: &str, input: &str) -> Reservation {
    match begin(keys, key, input, now()) {
        Ok(Begun::Fresh(reservation)) => reservation,
        other => panic!("{other:?}"),
    }
}

fn repeat(keys: &Keys, key: &str, input: &str) -> Arc<StoredResponse> {
    match begin(keys, key, input, now()) {
        Ok(Begun::Repeat(kept)) => kept,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_repeat_gets_the_first_answer_also_after_a_restart() {
    let disk = disk();
    let keys = open(&disk, now(), &None);
    fresh(&keys, "a", "one").complete(kept("first"));
    assert_eq!(*repeat(&keys, "a", "one"), kept("first"));
    drop(keys);
    let keys = open(&disk, now(), &None);
    assert_eq!(*repeat(&keys, "a", "one"), kept("first"));
    let reused = begin(&keys, "a", "two", now());
    assert!(matches!(reused, Err(KeyError::Reused)), "{reused:?}");
}

#[test]
fn a_repeat_while_the_first_runs_is_refused_and_a_freed_key_is_fresh() {
    let keys = open(&disk(), now(), &None);
    let running = fresh(&keys, "a", "one");
    let second = begin(&keys, "a", "one", now());
    assert!(matches!(second, Err(KeyError::InProgress)), "{second:?}");
    running.release();
    drop(fresh(&keys, "a", "one"));
    let unknown = begin(&keys, "a", "one", now());
    assert!(matches!(unknown, Err(KeyError::Unknown)), "{unknown:?}");
}

#[test]
fn a_key_whose_process_died_is_judged_once() {
    for (verdict, expected) in [
        (Some(Recovery::Applied(kept("made up"))), "kept"),
        (Some(Recovery::NotApplied), "fresh"),
        (None, "unknown"),
    ] {
        let disk = disk();
        let keys = open(&disk, now(), &None);
        std::mem::forget(fresh(&keys, "a", "one"));
        drop(keys);
        let judged = open(&disk, now(), &verdict);
        drop(judged);
        // The next start does not ask again.
        let keys = open(&disk, now(), &Some(Recovery::Applied(kept("asked again"))));
        let found = match begin(&keys, "a", "one", now()) {
            Ok(Begun::Repeat(found)) => {
                assert_eq!(found.body, "made up");
                "kept"
            }
            Ok(Begun::Fresh(_)) => "fresh",
            Err(KeyError::Unknown) => "unknown",
            Err(other) => panic!("{other:?}"),
        };
        assert_eq!(found, expected);
    }
}

#[test]
fn a_key_is_forgotten_after_a_day_and_not_before() {
    let disk = disk();
    let keys = open(&disk, now(), &None);
    fresh(&keys, "a", "one").complete(kept("first"));
    let almost = now() + KEPT_FOR - SignedDuration::from_millis(1);
    assert!(matches!(
        begin(&keys, "a", "one", almost),
        Ok(Begun::Repeat(_))
    ));
    let later = now() + KEPT_FOR;
    assert!(matches!(
        begin(&keys, "a", "two", later),
        Ok(Begun::Fresh(_))
    ));
    drop(keys);
    let keys = open(&disk, later, &Some(Recovery::NotApplied));
    assert!(matches!(
        begin(&keys, "a", "three", later),
        Ok(Begun::Fresh(_))
    ));
}

#[test]
fn a_start_deletes_the_expired_keys_and_keeps_the_later_ones() {
    let disk = disk();
    let keys = open(&disk, now(), &None);
    let interleaved = fresh(&keys, "expired", "one");
    keys.0.journal.begin_segment().unwrap();
    let later = now() + SignedDuration::from_hours(1);
    let Ok(Begun::Fresh(reservation)) = begin(&keys, "recent", "one", later) else {
        panic!("the key is new");
    };
    interleaved.complete(kept("first"));
    reservation.complete(kept("second"));
    drop(keys);
    let keys = open(&disk, now() + KEPT_FOR, &None);
    assert_eq!(keys.0.journal.oldest(), Seq::new(2));
    assert_eq!(keys.state().entries.len(), 1);
    assert_eq!(repeat(&keys, "recent", "one").body, "second");
}

#[test]
fn a_further_key_is_refused_when_there_are_as_many_as_may_be() {
    let keys = open(&disk(), now(), &None);
    for key in ["a", "b", "c", "d"] {
        fresh(&keys, key, "one").complete(kept(key));
    }
    let full = begin(&keys, "e", "one", now());
    assert!(
        matches!(full, Err(KeyError::Full { keys_max: 4, .. })),
        "{full:?}"
    );
    assert_eq!(repeat(&keys, "a", "one").body, "a");
    let later = now() + KEPT_FOR;
    assert!(matches!(
        begin(&keys, "e", "one", later),
        Ok(Begun::Fresh(_))
    ));
}

#[test]
fn a_damaged_journal_is_refused_until_it_is_moved_away() {
    let disk = disk();
    fresh(&open(&disk, now(), &None), "a", "one").complete(kept("first"));
    let dir = std::path::Path::new(DIR);
    let segment = disk.open_write(&dir.join(format!("{:020}.seg", 1)));
    segment.unwrap().write_at(0, b"damage").unwrap();
    for _ in 0..2 {
        let error = Keys::open(disk.clone(), 4, epoch(), now(), &mut |_| None).unwrap_err();
        assert!(matches!(error, KeysError::Unusable(_)), "{error}");
    }
    disk.rename_new(dir, std::path::Path::new("moved")).unwrap();
    fresh(&open(&disk, now(), &None), "a", "one").release();
}

#[test]
fn a_token_leaves_keys_to_others_also_after_a_restart() {
    let disk = disk();
    let open = || Keys::open(disk.clone(), 80, epoch(), now(), &mut |_| None).unwrap();
    let store = |keys: &Keys, token: &str, minute: i64| {
        let owner = Owner::of(&auth::Caller::with_token(token));
        let key = digest(&format!("{token} {minute}"));
        let time = now() + SignedDuration::from_mins(minute);
        keys.begin((key, owner), key, json!({}), time).map(drop)
    };
    let keys = open();
    assert_eq!(
        (0..).position(|minute| store(&keys, "ann", minute).is_err()),
        Some(70)
    );
    drop(keys);
    let keys = open();
    store(&keys, "bob", 70).unwrap();
    let Err(KeyError::Full { retry_after, .. }) = store(&keys, "ann", 70) else {
        panic!("Ann has her share");
    };
    let minute = 70 + retry_after.as_secs() as i64 / 60;
    assert!(store(&keys, "ann", minute - 1).is_err());
    store(&keys, "ann", minute).unwrap();
}

#[test]
fn a_reservation_is_read_with_and_without_an_owner() {
    let hex = digest("a").hex();
    for (member, expected) in [("", 0), (r#","owner":7"#, 7)] {
        let text = format!(
            r#"{{"is":"reserve","id":"{hex}","input":"{hex}","at":1,"intent":{{}}{member}}}"#
        );
        let Some(Record::Reserve { owner, .. }) = Record::decode(text.as_bytes()) else {
            panic!("{text}");
        };
        assert_eq!(json!(owner), expected);
    }
}
