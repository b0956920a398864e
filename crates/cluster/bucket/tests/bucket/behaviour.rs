//! The behaviour of every [`Store`]: one suite for files, an in-memory bucket and MinIO.
//!
//! Each case gets two handles. For a bucket they are separate nodes.

use auth::Caller;
use documents::{
    Action, Draft, ETags, InvalidETag, ListRequest, Lookup, LookupRequest, Op, Outcome, ReadError,
    ServiceError, Store, VersionsRequest, Which, WriteError, WriteOp, WriteRequest,
};
use idempotency::{KeyError, StoredResponse, key_digest};
use testkit::minio::Minio;
use wire::{ContentHash, DocPath};

use crate::support::*;

macro_rules! suite {
    ($($case:ident),*) => {
        $(mod $case {
            use super::*;

            #[test]
            fn on_files() {
                let (store, _directory) = file_store();
                $case(&[store.clone(), store]);
            }

            #[test]
            fn on_a_bucket() {
                let objects = memory();
                $case(&[node(&objects), node(&objects)]);
            }
        })*

        #[test]
        fn all_cases_pass_on_minio() {
            testkit::needs!("minio");
            let minio = Minio::shared();
            $(
                let objects = on_minio(&minio, stringify!($case));
                $case(&[node(&objects), node(&objects)]);
            )*
        }
    };
}

suite!(
    a_write_is_readable_listed_and_announced,
    one_of_many_writers_with_the_same_expected_version_wins,
    concurrent_appends_are_each_applied_once,
    a_document_and_a_directory_never_share_a_name,
    size_and_permission_are_checked_without_a_trace,
    an_idempotency_key_applies_a_write_once,
    concurrent_writers_agree_on_one_unicode_form,
    a_move_keeps_the_history_and_another_node_finishes_it,
    opposite_moves_leave_the_note_live,
    an_overtaken_move_names_its_copy,
    a_move_keeps_its_precondition_after_an_edit
);

const HISTORY: VersionsRequest = VersionsRequest {
    page_size: 1_000,
    before: None,
};

fn a_write_is_readable_listed_and_announced([a, b]: &[impl Client; 2]) {
    let body = "---\ntags: [hot]\n---\n# Tea\r\n\0";
    let written = a.put("/notes/té a.md", body);
    assert_eq!((written.outcome, written.version), (Outcome::Created, 1));
    assert_eq!(b.body("/notes/té a.md"), body);
    assert_eq!(b.feed().head(), written.cursor);
    let by_hash = b.fetch_by_hash(&written.hash, &|_| true).unwrap();
    assert_eq!(by_hash.info.modified, written.modified);
    let hidden = b.fetch_by_hash(&written.hash, &|_| false);
    assert!(matches!(hidden, Err(ReadError::NotFound)));
    assert!(describe(b, &["/notes"]).contains(r#"title: "Tea", tags: ["hot"]"#));

    assert_eq!(b.put("/notes/té a.md", body).outcome, Outcome::Unchanged);
    let archive = request(Action::Archive, "/notes/té a.md", "");
    assert_eq!(b.send(&archive).unwrap().outcome, Outcome::Archived);
    assert_eq!(a.put("/notes/té a.md", "").outcome, Outcome::Unarchived);
    let changes = b.changes(&a.start()).unwrap();
    let ops: Vec<_> = changes.iter().map(|(_, change)| change.op).collect();
    assert_eq!(ops, [Op::Publish, Op::Archive, Op::Publish]);
}

fn one_of_many_writers_with_the_same_expected_version_wins(stores: &[impl Client; 2]) {
    for expected in 0..4 {
        let results = concurrently(16, |writer| {
            let mut write = request(Action::Publish, "/a/b.md", &format!("{expected} {writer}"));
            write.precondition.version = Some(expected);
            stores[writer % 2].send(&write)
        });
        assert_eq!(results.iter().flatten().count(), 1);
        for error in results.into_iter().filter_map(Result::err) {
            let ServiceError::Write(WriteError::Conflict { server, .. }) = error else {
                panic!("{error}");
            };
            assert_eq!(server, expected + 1);
        }
    }
}

fn concurrent_appends_are_each_applied_once(stores: &[impl Client; 2]) {
    stores[0].put("/log.md", "start");
    let lines = concurrently(4, |writer| {
        let append = |index| {
            let line = format!("{writer}-{index}");
            let written = stores[writer % 2].send(&request(Action::Append, "/log.md", &line));
            (written.unwrap().version, line)
        };
        (0..8).map(append).collect::<Vec<_>>()
    });
    let mut lines = lines.concat();
    lines.sort();
    let expected: String = lines.iter().map(|(_, line)| format!("\n{line}")).collect();
    for store in stores {
        assert_eq!(store.body("/log.md"), format!("start{expected}"));
        assert!(
            store
                .versions(&path("/log.md"), &HISTORY)
                .unwrap()
                .chain_valid
        );
        let changes = store.changes(&store.start()).unwrap();
        assert!(changes.iter().map(|(_, it)| it.version).eq(1..=33));
    }
}

fn a_document_and_a_directory_never_share_a_name(stores: &[impl Client; 2]) {
    for round in 0..4 {
        let targets = [format!("/{round}.md"), format!("/{round}.md/below.md")];
        let results = concurrently(2, |writer| {
            let store = &stores[writer * round % 2];
            store.send(&request(Action::Publish, &targets[writer], "x"))
        });
        let errors: Vec<_> = results.into_iter().filter_map(Result::err).collect();
        let is_collision = matches!(
            errors[..],
            [ServiceError::Write(WriteError::Collision { .. })]
        );
        assert!(is_collision, "{errors:?}");
    }
}

fn size_and_permission_are_checked_without_a_trace([a, b]: &[impl Client; 2]) {
    let append = request(Action::Append, "/large.md", "b");
    a.put("/large.md", &"a".repeat(wire::limits::BODY_LEN_MAX - 2));
    let last = b.send(&append).unwrap();
    let too_large = a.send(&append).unwrap_err();
    assert!(matches!(
        too_large,
        ServiceError::Write(WriteError::TooLarge { .. })
    ));
    let draft = Draft::publish(path("/new.md"), "x".into(), []).unwrap();
    let revoked = a.write(WriteOp::Publish(draft, None), &|| false);
    assert!(matches!(revoked, Err(WriteError::NotPermitted)));
    assert_eq!(b.changes(&last.cursor).unwrap(), []);
}

fn an_idempotency_key_applies_a_write_once(stores: &[impl Client; 2]) {
    let keys = local_keys();
    let send = |store: usize, key: &str, write: &WriteRequest| {
        let render = |result| StoredResponse {
            status: 200,
            headers: Vec::new(),
            body: format!("{result:?}"),
        };
        let (service, key) = (stores[store].service(), key_digest("owner", key));
        service.write_once(&Caller::anonymous(), write, &keys, key, render)
    };
    let append = request(Action::Append, "/log.md", "once");
    let (rejection, _) = send(0, "early", &append).unwrap();
    assert!(rejection.body.contains("NotFound"));
    stores[0].put("/log.md", "start");
    assert_eq!(send(1, "early", &append).unwrap(), (rejection, true));

    let results = concurrently(8, |writer| send(writer % 2, "key", &append));
    let first: Vec<_> = results.iter().flatten().filter(|it| !it.1).collect();
    assert_eq!(first.len(), 1);
    for (index, store) in stores.iter().enumerate() {
        assert_eq!(
            send(index, "key", &append).unwrap(),
            (first[0].0.clone(), true)
        );
        assert_eq!(store.body("/log.md"), "start\nonce");
    }
    let reused = send(1, "key", &request(Action::Append, "/log.md", "other"));
    assert!(matches!(
        reused,
        Err(ServiceError::Idempotency(KeyError::Reused))
    ));
}

pub(crate) const PATHS: [&str; 7] = [
    "/a.md",
    "/a.md/b.md",
    "/d",
    "/d/a.md",
    "/d/.hidden.md",
    "/d/e/index.md",
    "/d/a.md/v2",
];

/// Generates requests of every kind, valid or not.
pub(crate) fn requests(mut seed: u64) -> impl Iterator<Item = WriteRequest> {
    let mut pick = move |count: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) as usize % count
    };
    std::iter::repeat_with(move || {
        let bodies = ["# One\n", "two", "---\ntitle: Three\ntags: [x]\n---\n"];
        let (action, body) = match pick(10) {
            0 => (Action::Archive, ""),
            1 | 2 => (Action::Unarchive, ""),
            3..6 => (Action::Append, bodies[pick(3)]),
            _ => (Action::Publish, bodies[pick(3)]),
        };
        let mut write = request(action, PATHS[pick(PATHS.len())], body);
        let metadata = [("agent", "bot"), ("retention", "3"), ("tags", "a, b")];
        let chosen = metadata.into_iter().filter(|_| pick(4) == 0);
        write.metadata = chosen
            .map(|(key, value)| (key.into(), value.into()))
            .collect();
        let hash = ContentHash::of(bodies[pick(3)].as_bytes());
        let condition = &mut write.precondition;
        match pick(12) {
            0 | 1 => condition.version = Some(pick(4) as u64),
            2 => condition.if_match = Some(ETags::List(vec![hash], None)),
            3 => condition.if_match = Some(ETags::List(vec![hash], Some(InvalidETag::Weak))),
            4 => condition.if_none_match = Some(ETags::Any),
            _ => {}
        }
        write
    })
}

/// Everything that reads of `paths` return, except modification times.
pub(crate) fn describe(store: &impl Store, paths: &[&str]) -> String {
    store.refresh().unwrap();
    let page = ListRequest {
        page_size: 100,
        after: None,
        include_archived: true,
        include_attachments: false,
    };
    let request = LookupRequest {
        query: "*",
        filter: None,
        limit: Some("100"),
        mode: None,
    };
    let matches = store.lookup(&Lookup::parse(request).unwrap(), &DocPath::root(), &|_| {
        true
    });
    // Ties are ranked by modification time, whose resolution differs between stores.
    let mut rows = matches.unwrap().rows;
    rows.sort_by(|a, b| a.path.cmp(&b.path));
    let mut lines = vec![format!("{rows:?}")];
    for target in paths.iter().map(|it| path(it)) {
        let listing = store.list(&target, &page, &|_| true);
        let state = (store.resolve(&target), store.current(&target), listing);
        let current = store.fetch(&target, Which::Current).map(|it| it.body);
        lines.push(format!("{state:?} {current:?}"));
        let Ok(history) = store.versions(&target, &HISTORY) else {
            continue;
        };
        assert!(history.chain_valid);
        for (number, _, hash) in history.versions {
            let version = store.fetch(&target, Which::Version(number)).unwrap();
            let found = store.fetch_by_hash(&hash, &|_| true).unwrap();
            let content = (version.info.file_hash, version.info.metadata, version.body);
            lines.push(format!(
                "{number} {content:?} {} {}",
                found.path, found.info.version
            ));
        }
    }
    lines.join("\n")
}

#[test]
fn random_requests_have_the_same_results_on_files_and_on_restarting_nodes() {
    let config = bucket::Config {
        checkpoint_every: 20,
        ..bucket::Config::default()
    };
    for seed in 0..4 {
        let ((files, _directory), objects) = (file_store(), memory());
        let mut nodes = [node_with(&objects, config), node_with(&objects, config)];
        for (step, write) in requests(seed).take(200).enumerate() {
            let [expected, actual] = [files.send(&write), nodes[step % 3 % 2].send(&write)]
                .map(|result| result.map(|it| (it.outcome, it.version, it.hash, it.cursor.seq)))
                .map(|result| format!("{result:?}"));
            assert_eq!(actual, expected, "seed {seed}, step {step}: {write:?}");
            if step % 50 == 49 {
                nodes[0] = node_with(&objects, config);
                for node in &nodes {
                    assert_eq!(describe(node, &PATHS), describe(&files, &PATHS));
                    assert_eq!(node.changes(&node.start()), files.changes(&files.start()));
                }
            }
        }
    }
}

fn concurrent_writers_agree_on_one_unicode_form(nodes: &[impl Client; 2]) {
    let results = concurrently(8, |index| {
        let folder = ["\u{e9}", "e\u{301}"][index % 2];
        let name = ["\u{fc}", "u\u{308}", "a", "b"][index / 2];
        let mut write = request(Action::Publish, &format!("/{folder}/{name}.md"), "x");
        write.precondition.version = Some(0);
        nodes[index % 2].send(&write)
    });
    let is_conflict = |error| matches!(error, ServiceError::Write(WriteError::Conflict { .. }));
    let errors = Vec::from_iter(results.into_iter().filter_map(Result::err));
    assert_eq!(errors.len(), 5);
    assert!(errors.into_iter().all(is_conflict));
    let changes = nodes[0].changes(&nodes[0].start()).unwrap();
    let mut folders = Vec::from_iter(changes.iter().map(|(_, change)| change.path.parent()));
    folders.dedup();
    assert_eq!((changes.len(), folders.len()), (3, 1));

    nodes[0].put("/o\u{308}.md", "one");
    let append = request(Action::Append, "/\u{f6}.md", "two");
    nodes[1].send(&append).unwrap();
    assert_eq!(nodes[0].body("/o\u{308}.md"), "one\ntwo");
}

fn a_move_keeps_the_history_and_another_node_finishes_it([a, b]: &[impl Client; 2]) {
    let (caller, from, to) = (Caller::anonymous(), path("/from.md"), path("/to.md"));
    a.put("/from.md", "one");
    let fail = |_: &_| Err(ServiceError::Contended);
    let interrupted = a.service().move_document(&caller, &from, &to, None, fail);
    assert!(interrupted.is_err());
    a.put("/from.md", "two");
    let mut late = vec!["three"];
    let edit = |_: &_| {
        if let Some(body) = late.pop() {
            a.put("/from.md", body);
        }
        Ok(())
    };
    let moved = b.service().move_document(&caller, &from, &to, None, edit);
    assert_eq!(moved.unwrap().copy_version, 3);
    a.refresh().unwrap();
    let [source, copy] = [from, to].map(|path| a.versions(&path, &HISTORY).unwrap());
    assert_eq!(copy.versions, source.versions);
    assert!(source.archived && !copy.archived && copy.chain_valid);
}

/// Moves version 1 of `/a.md` to `/b.md`, and runs `interfere` before the source is archived.
fn disturbed_move(node: &impl Client, interfere: impl Fn()) -> ServiceError {
    node.put("/a.md", "one");
    let (from, to) = (path("/a.md"), path("/b.md"));
    let on_copied = |_: &_| {
        interfere();
        Ok(())
    };
    let service = node.service();
    let moved = service.move_document(&Caller::anonymous(), &from, &to, Some(1), on_copied);
    moved.unwrap_err()
}

fn move_note(node: &impl Client, from: &str, to: &str) {
    let (service, caller) = (node.service(), Caller::anonymous());
    let moved = service.move_document(&caller, &path(from), &path(to), None, |_| Ok(()));
    moved.unwrap();
}

fn opposite_moves_leave_the_note_live([a, b]: &[impl Client; 2]) {
    let error = disturbed_move(a, || move_note(b, "/b.md", "/a.md"));
    assert!(matches!(error, ServiceError::Contended), "{error}");
    assert_eq!(b.body("/a.md"), "one");
}

fn an_overtaken_move_names_its_copy([a, b]: &[impl Client; 2]) {
    let error = disturbed_move(a, || move_note(b, "/a.md", "/c.md"));
    assert!(error.to_string().contains("a copy at /b.md"), "{error}");
    assert_eq!(a.body("/c.md"), "one");
}

fn a_move_keeps_its_precondition_after_an_edit([a, b]: &[impl Client; 2]) {
    let error = disturbed_move(a, || {
        b.put("/a.md", "two");
    });
    assert!(matches!(error, ServiceError::MoveOutdated(2, _)), "{error}");
    assert_eq!(a.body("/a.md"), "two");
    move_note(a, "/a.md", "/b.md");
    assert_eq!(b.body("/b.md"), "two");
}
