//! What holds for any input to the decoder. The fuzz target shares this file.

use database::{Change, Column, Comparison, Table, Type, Value};
use postgres::pgoutput::{Decoder, Event, Target};

const LIMIT: usize = 500;

/// Decodes messages that each follow a length byte, and returns the number of commits.
pub(crate) fn check(mut input: &[u8]) -> usize {
    let columns = [("a", Type::Int), ("b", Type::Text)].map(|(name, kind)| Column {
        name: name.into(),
        kind,
        is_nullable: true,
        is_captured: true,
        comparison: Comparison::Order,
    });
    let table = Table {
        columns: columns.into(),
        key: vec![0],
        ..Table::default()
    };
    let target = Target::new(0, table.into(), vec![23, 25]);
    let mut decoder = Decoder::new([(1, vec![target])].into(), LIMIT);
    let mut commits = 0;
    while let Some(&length) = input.split_off_first()
        && let Some(message) = input.split_off(..usize::from(length))
    {
        let Ok(Some(Event::Commit(commit))) = decoder.decode(message, length > 200) else {
            continue;
        };
        commits += 1;
        assert!(commit.changes.iter().map(Change::bytes).sum::<usize>() <= LIMIT);
        for Change { old_key, row, .. } in commit.changes {
            assert!(old_key.is_some() || row.is_some());
            assert!(matches!(old_key.as_deref(), None | Some([Value::Int(_)])));
            assert!(matches!(row.as_deref(), None | Some([Value::Int(_), _])));
        }
    }
    commits
}
