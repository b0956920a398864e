//! Stored formats, hints and URLs.

use auth::Caller;
use bucket::{Bucket, BucketStore, BucketUrl, Config, decode_hint, encode_hint};
use documents::{Action, Lookup, LookupRequest, Op, Store};
use idempotency::{StoredResponse, key_digest};
use object_store::ObjectStoreExt;
use testkit::process::wait_for;

use crate::support::*;

/// Appends under a key, and returns the result and whether it was replayed.
fn append_once(store: &BucketStore, key: &str, target: &str) -> (String, bool) {
    let render = |result| StoredResponse {
        status: 200,
        headers: Vec::new(),
        body: format!("{result:?}"),
    };
    let (write, key) = (request(Action::Append, target, "more"), key_digest("", key));
    let service = store.service();
    let sent = service.write_once(&Caller::anonymous(), &write, &local_keys(), key, render);
    sent.map(|(response, is_replay)| (response.body, is_replay))
        .unwrap()
}

#[test]
fn a_bucket_of_format_1_opens() {
    let fixture = std::fs::read_to_string("testdata/format-1.json").unwrap();
    let fixture: std::collections::BTreeMap<String, String> =
        serde_json::from_str(&fixture).unwrap();
    let objects = memory();
    for (name, content) in fixture {
        RUNTIME
            .block_on(objects.put(&name.into(), content.into()))
            .unwrap();
    }
    let store = node(&objects);
    assert_eq!(store.body("/notes/tea.md"), "# Tea\nmore\nmore");
    assert!(store.current(&path("/old.md")).unwrap().archived);
    let changes = store.changes(&store.start()).unwrap();
    let ops: Vec<_> = changes.iter().map(|(_, change)| change.op).collect();
    assert_eq!(
        ops,
        [
            Op::Publish,
            Op::Append,
            Op::Publish,
            Op::Append,
            Op::Archive
        ]
    );
    for (key, target, result) in [
        ("in-checkpoint", "/notes/tea.md", "version: 2"),
        ("in-head", "/notes/tea.md", "version: 3"),
        ("rejected", "/old.md", "Archived"),
    ] {
        let (response, is_replay) = append_once(&store, key, target);
        assert!(is_replay && response.contains(result), "{response}");
    }
}

#[test]
fn inline_tags_that_an_earlier_release_left_out_are_read_and_then_kept() {
    let objects = memory();
    let writer = node(&objects);
    for number in 0..40 {
        writer.put(&format!("/{number}.md"), "#rye");
    }
    drop(writer);
    let read = |name: &str| {
        let bytes = RUNTIME.block_on(async { objects.get(&name.into()).await?.bytes().await });
        String::from_utf8(bytes.unwrap().into()).unwrap()
    };
    for name in names(&objects, "logs").into_iter().chain(["head".into()]) {
        let old = read(&name).replace(r#""rye","has_inline_tags":true"#, r#""""#);
        assert!(!old.contains("rye"));
        RUNTIME
            .block_on(objects.put(&name.into(), old.into()))
            .unwrap();
    }
    let request = LookupRequest {
        query: "rye",
        ..LookupRequest::default()
    };
    let lookup = Lookup::parse(request).unwrap();
    let is_found = |store: &BucketStore| {
        let found = store.lookup(&lookup, &path("/"), &|path| path.name() == "7.md");
        found.unwrap().rows.len() == 1
    };
    let store = node(&objects);
    wait_for("the tag", || is_found(&store));
    wait_for("a checkpoint with the tags", || {
        let names = names(&objects, "logs");
        names
            .iter()
            .any(|name| read(name).matches("rye").count() == 40)
    });
    for name in names(&objects, "versions") {
        RUNTIME.block_on(objects.delete(&name.into())).unwrap();
    }
    assert!(is_found(&node(&objects)));
}

#[test]
fn a_title_that_an_earlier_release_logged_is_read_again() {
    let objects = memory();
    node(&objects).put("/a.md", "## Rye");
    let head = RUNTIME.block_on(async { objects.get(&"head".into()).await?.bytes().await });
    let head = String::from_utf8(head.unwrap().into()).unwrap();
    let old = head.replace("Rye", "a.md").replace(r#","revision":4"#, "");
    assert!(head.contains("Rye") && !old.contains("revision"));
    RUNTIME
        .block_on(objects.put(&"head".into(), old.into()))
        .unwrap();
    let request = LookupRequest {
        query: "rye",
        ..LookupRequest::default()
    };
    let lookup = Lookup::parse(request).unwrap();
    let store = node(&objects);
    wait_for("the title", || {
        let found = store.lookup(&lookup, &path("/"), &|_| true);
        found.unwrap().rows.len() == 1
    });
}

#[test]
fn an_unknown_or_damaged_head_is_refused() {
    for (head, message) in [
        (r#"{"format":2}"#, "upgrade Tidings"),
        ("{", "`head` is damaged"),
    ] {
        let objects = memory();
        RUNTIME
            .block_on(objects.put(&"head".into(), head.into()))
            .unwrap();
        let opening = BucketStore::open(Bucket::new(objects), Config::default());
        let error = RUNTIME.block_on(opening).unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
    }
}

#[test]
fn a_hint_is_a_format_byte_and_a_number() {
    let hint = [1, 0, 0, 0, 0, 0, 0, 1, 2];
    assert_eq!((encode_hint(258), decode_hint(&hint)), (hint, Some(258)));
    for invalid in [&[][..], &hint[..8], &[2; 9], &[1; 10]] {
        assert_eq!(decode_hint(invalid), None);
    }
}

#[test]
fn urls_are_checked_without_repeating_credentials() {
    for (text, canonical) in [
        ("s3://b/a/b/", "s3://b/a/b"),
        ("gs://b.example", "gs://b.example/"),
        ("az://c/p", "az://c/p"),
    ] {
        assert_eq!(text.parse::<BucketUrl>().unwrap().to_string(), canonical);
    }
    for text in [
        "",
        "docs",
        "http://h/b",
        "s3://",
        "s3://b/../a",
        "s3://id:secret@b/p",
    ] {
        let error = text.parse::<BucketUrl>().unwrap_err().to_string();
        assert!(error.contains("s3://BUCKET/PREFIX") && !error.contains("secret"));
    }
}
