//! Numbers decide, and never times.

use std::time::Duration;

use crate::support::model::open_disk;
use crate::support::{draft, fetch, head, path, publish, told};
use documents::{Config, VersionsRequest, WriteError};
use testkit::disk::CrashingDisk;

const HOUR: Duration = Duration::from_secs(60 * 60);

#[test]
fn a_clock_that_is_set_back_changes_no_order_no_conflict_and_no_resume() {
    let disk = CrashingDisk::new();
    let store = open_disk(&disk, Config::default()).expect("opens");
    let start = head(&store);
    let mut times = Vec::new();
    for number in 1..=4 {
        let expected = Some(number - 1);
        let body = format!("tea {number}");
        let keep = draft("/tea.md", &body, &[("retention", "3")]);
        let written = store.publish(keep, expected, &|| true).expect("publishes");
        assert_eq!(written.version, number);
        times.push(written.modified);
        disk.set_back(HOUR);
    }
    assert!(times.is_sorted_by(|one, next| one > next), "{times:?}");
    let late = store.publish(draft("/tea.md", "late", &[]), Some(1), &|| true);
    assert!(matches!(late, Err(WriteError::Conflict { .. })), "{late:?}");
    store.close().expect("closes");
    drop(store);

    disk.set_back(HOUR);
    let store = open_disk(&disk, Config::default()).expect("opens");
    assert_eq!(store.report().new_epoch, None);
    assert_eq!(fetch(&store, "/tea.md").expect("there").body, "tea 4");
    let all = VersionsRequest {
        page_size: 10,
        before: None,
    };
    let page = store.versions(&path("/tea.md"), &all).expect("there");
    let numbers: Vec<_> = page.versions.iter().map(|(number, ..)| *number).collect();
    // The oldest went by its number, though its time is the newest.
    assert_eq!((numbers, page.chain_valid), (vec![4, 3, 2], true));
    publish(&store, "/tea.md", "tea 5").expect("publishes");
    let changes = told(&store, &start).expect("resumes");
    let versions: Vec<_> = changes.iter().map(|(_, change)| change.version).collect();
    assert_eq!(versions, [1, 2, 3, 4, 5]);
}
