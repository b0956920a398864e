//! The resume file.

use std::fs;
use std::os::unix::fs::MetadataExt;

use database::{ResumeStore, Saved};
use sqlite::ResumeFile;

use crate::support::App;

fn saved(until: u64, is_open: bool) -> Option<Saved> {
    Some(Saved {
        data: vec![0; 100],
        until,
        is_open,
    })
}

#[test]
fn format_version_1_closes_and_evicts_entries_in_order() {
    let app = App::new(include_str!("resume-v1.sql"));
    let load = |file: &ResumeFile| [0, 1, 2, 3].map(|id| file.load(&[id; 16]).unwrap());
    let file = ResumeFile::open(&app.path, 500).unwrap();
    assert_eq!(load(&file), [saved(9, false), None, None, None]);
    let entries = [0, 2, 1, 3].map(|id| ([id; 16], saved(10, id == 0)));
    file.save(&entries, 10).unwrap();
    assert_eq!(
        load(&file),
        [saved(10, true), saved(10, false), None, saved(10, false)]
    );
    file.save(&[([3; 16], None)], 20).unwrap();
    drop(file);
    let file = ResumeFile::open(&app.path, 500).unwrap();
    assert_eq!(
        load(&file),
        [saved(20, false), saved(10, false), None, None]
    );
}

#[test]
fn a_corrupt_file_is_replaced_by_a_private_one() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("resume.db");
    for intact_bytes in [0, 200, 8192] {
        let file = ResumeFile::open(&path, 500).unwrap();
        file.save(&[([1; 16], saved(1, false))], 1).unwrap();
        drop(file);
        let mut bytes = fs::read(&path).unwrap();
        bytes[intact_bytes..].fill(0xff);
        fs::write(&path, bytes).unwrap();
        assert_eq!(
            ResumeFile::open(&path, 500).unwrap().load(&[1; 16]),
            Ok(None)
        );
        assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o600);
    }
}
