//! What holds for any input to the decoders of the binary log.

use std::collections::BTreeMap;
use std::sync::Arc;

use database::TableId;

use super::column::Storage;
use super::coverage::CoveredTable;
use super::literals::without_literals;
use super::reader::Reader;
use super::statement::{classify, invalidated_by};
use super::{Assembler, Coverage, Decoded, Decoder, Event, decode};
use crate::schema::cascade::{Action, ForeignKey, KeyColumn};
use crate::schema::{Casing, Encoding};

pub(super) const PROJECTS: TableId = 0;
pub(super) const TASKS: TableId = 1;

/// Low enough that a short input exceeds it.
const COMMIT_BYTES_MAX: usize = 1_000;

/// For the fuzzer: decodes `input` as events, as a column and as a statement.
#[doc(hidden)]
pub fn fuzz_binlog(input: &[u8]) {
    let coverage = coverage(&[PROJECTS, TASKS]);
    check_events(Reader(input), &coverage);
    check_column(Reader(input));
    let sql = String::from_utf8_lossy(input);
    drop((classify(&sql), invalidated_by(&sql, "app", &coverage)));
    let kept = without_literals(&sql).unwrap_or_default();
    let mut outside_names = kept.split('`').step_by(2);
    assert!(!outside_names.any(|text| text.contains(['\'', '"'])));
}

/// Each event is its type's code, the length of its body in one byte, and that body.
fn check_events(mut reader: Reader<'_>, coverage: &Arc<Coverage>) -> Option<()> {
    let mut decoder = Decoder::new(0, COMMIT_BYTES_MAX);
    let mut assembler = Assembler::new(0, "app", COMMIT_BYTES_MAX);
    let mut end = 0;
    loop {
        end += 1;
        let event = Event {
            type_code: reader.byte()?,
            end,
            body: reader.prefixed(1)?,
        };
        let transaction = assembler.push(event).ok()?;
        let own = decoder.push(event, coverage).ok()?;
        assert_eq!(own.is_some(), transaction.is_some());
        let shared = transaction.and_then(|whole| decode(&whole, coverage, COMMIT_BYTES_MAX).ok());
        for Decoded { commit, .. } in own.into_iter().chain(shared) {
            let bytes: usize = commit.changes.iter().map(database::Change::bytes).sum();
            assert!(bytes <= COMMIT_BYTES_MAX);
        }
    }
}

/// A column is its type's code, its metadata and one value.
fn check_column(mut reader: Reader<'_>) -> Option<()> {
    let storage = Storage::parse(reader.byte()?, &mut reader)?;
    let bytes = storage.read(&mut reader)?;
    for encoding in [
        Encoding::Signed,
        Encoding::Unsigned,
        Encoding::Float,
        Encoding::Utf8,
        Encoding::Latin1,
        Encoding::Binary { len_min: 4 },
        Encoding::Enum(vec!["a".to_owned()]),
        Encoding::Time,
        Encoding::Uuid,
    ] {
        std::hint::black_box(storage.decode(&encoding, bytes));
    }
    Some(())
}

/// Each table is `(id int primary key, name varchar(9))`. `tasks.id` refers to `projects.id`.
pub(super) fn coverage(captured: &[TableId]) -> Arc<Coverage> {
    let table = |id| CoveredTable {
        id: captured.contains(&id).then_some(id),
        key: vec![0],
        encodings: vec![Encoding::Signed, Encoding::Utf8],
        ..CoveredTable::default()
    };
    let projects = CoveredTable {
        name: "projects".into(),
        on_delete: [TASKS].into(),
        on_update: [(0, [TASKS].into())].into(),
        ..table(PROJECTS)
    };
    let tables = [("projects", projects), ("tasks", table(TASKS))];
    let tables = BTreeMap::from(tables.map(|(name, table)| (name.to_owned(), Arc::new(table))));
    let column = KeyColumn {
        child: 0,
        parent: 0,
        is_comparable: true,
    };
    let key = ForeignKey {
        child: "tasks".into(),
        parent: Some("projects".into()),
        columns: vec![column],
        on_delete: Action::Cascade,
        on_update: Action::Cascade,
    };
    Arc::new(Coverage {
        foreign_keys: vec![key],
        database: "app".into(),
        casing: Casing::Sensitive,
        names: tables.keys().cloned().collect(),
        tables,
        captured: captured.iter().copied().collect(),
    })
}
