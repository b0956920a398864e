//! Data directories that are deep, copied or nested.

use std::fs;
use std::process::Command;

use documents::{Config, FileStore, ReadError};

use crate::support::{World, archive, body, fetch, open, publish};

#[test]
fn paths_up_to_the_limit_survive_a_restart() {
    let mut world = World::new();
    let dir = format!("/{}", "d".repeat(199)).repeat(20);
    let paths = (4070..=wire::DocPath::LEN_MAX)
        .map(|len| format!("{dir}/{}.md", "n".repeat(len - dir.len() - 4)));
    for path in paths.clone() {
        publish(&world.store, &path, "text").unwrap();
        assert_eq!(body(&world.store, &path), "text");
        archive(&world.store, &path).unwrap();
    }
    world.restart(|_| {});
    for path in paths {
        assert!(matches!(
            fetch(&world.store, &path),
            Err(ReadError::Archived(_))
        ));
    }
}

#[test]
fn a_copy_that_followed_symlinks_is_served_and_an_edited_file_is_kept() {
    let world = World::new();
    for (path, text) in [
        ("/a/b.md", "one"),
        ("/a/b.md", "two"),
        ("/old.md", "x"),
        ("/c.md", "x"),
    ] {
        publish(&world.store, path, text).unwrap();
    }
    archive(&world.store, "/old.md").unwrap();
    let scratch = tempfile::tempdir().unwrap();
    let copy = scratch.path().join("copy");
    let copied = Command::new("cp")
        .arg("-RL")
        .arg(world.root())
        .arg(&copy)
        .status();
    assert!(copied.unwrap().success());
    fs::write(copy.join("c.md"), "edited").unwrap();

    let store = open(&copy);
    assert_eq!(body(&store, "/a/b.md"), "two");
    assert_eq!(publish(&store, "/a/b.md", "three").unwrap().version, 3);
    assert!(matches!(
        fetch(&store, "/old.md"),
        Err(ReadError::Archived(_))
    ));
    assert_eq!(fs::read_to_string(copy.join("c.md")).unwrap(), "edited");
}

#[test]
fn a_store_does_not_open_above_or_below_an_open_one() {
    let outer = tempfile::tempdir().unwrap();
    let inner = outer.path().join("a/b");
    fs::create_dir_all(&inner).unwrap();
    for (first, second) in [(outer.path(), &*inner), (&inner, outer.path())] {
        let store = open(first);
        let error = FileStore::open(second, Config::default(), &mut |_| {}).unwrap_err();
        assert!(error.to_string().contains("overlaps"), "{error}");
        store.close().unwrap();
    }
}
