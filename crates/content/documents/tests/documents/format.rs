//! Stored data opens whole. Each fixture in `testdata` has a README that says how it was made.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use documents::{Lookup, LookupRequest};
use serde_json::Value;
use wire::DocPath;

use crate::support::model::{assert_sound, view};
use crate::support::{World, body, publish};

#[test]
fn a_journal_in_format_1_restores_its_logged_versions() {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/logged-versions-1");
    let world = World::with(|root| {
        fs::create_dir_all(root.join(".tidings/journal")).unwrap();
        for name in [
            "index",
            "journal/synced",
            "journal/00000000000000000001.seg",
        ] {
            let name = Path::new(".tidings").join(name);
            fs::copy(fixture.join(&name), root.join(&name)).unwrap();
        }
    });
    let files = fs::read_to_string(fixture.join("files.ndjson")).unwrap();
    assert_eq!(files.lines().count(), 3);
    for line in files.lines() {
        let expected: Value = serde_json::from_str(line).unwrap();
        let file = world.at(expected["file"].as_str().unwrap());
        assert_eq!(fs::read_to_string(&file).unwrap(), expected["content"]);
        let modified = UNIX_EPOCH + Duration::from_nanos(expected["modified"].as_u64().unwrap());
        assert_eq!(file.metadata().unwrap().modified().unwrap(), modified);
    }
    assert_eq!(view(&world.store).len(), 2);
    assert_sound(&world.store);
    let tea = body(&world.store, "/notes/tea.md");
    assert_eq!(tea, "# Tea\nSteep two minutes.\n");
    assert_eq!(body(&world.store, "/two words.md"), "# Café\r\n");
}

#[test]
fn a_checkpoint_of_revision_3_has_its_titles_tags_and_removed_paths() {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/checkpoint-revision-3");
    let world = World::with(|root| {
        for name in [".tidings/index", "notes/versions/tea.md/v1"] {
            let copy = root.join(name);
            fs::create_dir_all(copy.parent().unwrap()).unwrap();
            fs::copy(fixture.join(name), copy).unwrap();
        }
        std::os::unix::fs::symlink("versions/tea.md/v1", root.join("notes/tea.md")).unwrap();
    });

    let request = LookupRequest {
        query: "green",
        ..LookupRequest::default()
    };
    let lookup = Lookup::parse(request).unwrap();
    let found = world.store.lookup(&lookup, &DocPath::root(), &|_| true);
    assert_eq!(found.unwrap().rows[0].title, "Tea");

    let recreated = publish(&world.store, "/tasks/a.md", "new").unwrap();
    assert_eq!(recreated.version, 3);
}
