//! Data directories that are deep, copied, nested or from an earlier release.

use std::fs;

use documents::{Config, FileStore, Lookup, LookupRequest, ReadError};
use testkit::process::wait_for;
use wire::DocPath;

use crate::support::{World, archive, body, fetch, open, publish};

#[test]
fn paths_up_to_the_limit_survive_a_restart() {
    let mut world = World::new();
    let dir = format!("/{}", "d".repeat(199)).repeat(20);
    let paths = (4070..=DocPath::LEN_MAX)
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
    testkit::process::copy("-RL", world.root(), &copy);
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

#[test]
fn titles_and_tags_are_indexed_after_a_restart_and_after_an_upgrade() {
    let mut world = World::new();
    publish(&world.store, "/a.md", "---\ntitle: New\n---\n#rye").unwrap();
    let checkpoint = world.at(".tidings/index");
    let read = || fs::read(&checkpoint).unwrap();
    // The tags are followed by their revision.
    let tags_len = 2 + "rye".len() + 1;
    // The body is read at every start until the checkpoint records the file's length and times.
    wait_for("the checkpoint to trust the file", || {
        world.restart(|_| {});
        let bytes = read();
        bytes[bytes.len() - 4 - tags_len - 32..][..32] != [0; 32]
    });
    let downgrade = |tags: &[u8]| {
        let mut bytes = read();
        bytes.truncate(bytes.len() - 4 - tags_len);
        bytes.extend(tags);
        let title = bytes.windows(5).position(|it| it == b"\x03\0New").unwrap();
        bytes[title + 2..][..3].copy_from_slice(b"Old");
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        fs::write(&checkpoint, bytes).unwrap();
    };
    let request = LookupRequest {
        query: "rye",
        ..LookupRequest::default()
    };
    let lookup = Lookup::parse(request).unwrap();
    world.restart(|_| downgrade(b"\x03\0rye\x02"));
    let found = world.store.lookup(&lookup, &DocPath::root(), &|_| true);
    assert_eq!(found.unwrap().rows[0].title, "New", "from revision 2");
    // The first release stored no tags, and the next ones only those of the front matter.
    for old_tags in [None, Some(&b""[..]), None, Some(&b"\0\0"[..]), None] {
        world.restart(|_| _ = old_tags.map(downgrade));
        assert_eq!(world.store.report().new_epoch, None);
        let found = world.store.lookup(&lookup, &DocPath::root(), &|_| true);
        assert_eq!(found.unwrap().rows[0].title, "New");
    }
}

#[test]
fn links_that_a_copy_turned_into_text_or_made_absolute_are_restored() {
    let mut world = World::new();
    for path in ["/a/text.md", "/a/absolute.md"] {
        publish(&world.store, path, "one").unwrap();
        publish(&world.store, path, "two").unwrap();
    }
    world.restart(|root| {
        for name in ["a/text.md", "a/absolute.md"] {
            fs::remove_file(root.join(name)).unwrap();
        }
        fs::write(root.join("a/text.md"), "versions/text.md/v2").unwrap();
        let elsewhere = "/srv/old/a/versions/absolute.md/v2";
        std::os::unix::fs::symlink(elsewhere, root.join("a/absolute.md")).unwrap();
    });
    let mut imported = 0;
    let root = DocPath::parse("/").unwrap();
    world
        .store
        .import_in_place(&root, &mut |_, _, _| imported += 1)
        .unwrap();
    assert_eq!(imported, 0);
    for path in ["/a/text.md", "/a/absolute.md"] {
        assert_eq!(body(&world.store, path), "two");
        assert!(
            world
                .root()
                .join(&path[1..])
                .read_link()
                .unwrap()
                .is_relative()
        );
    }
}
