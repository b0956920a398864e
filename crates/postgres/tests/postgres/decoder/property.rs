//! What holds for any input to the decoder. The fuzz target shares this file.

use database::{Change, Column, Comparison, Table, Type, Value};
use postgres::cluster::{Assembler, Record};
use postgres::pgoutput::{Decoder, Event, Target};

const LIMIT: usize = 500;

/// Decodes messages that each follow a length byte, and returns the number of commits.
pub(crate) fn check(input: &[u8]) -> usize {
    check_records(input);
    let mut decoder = decoder();
    let mut commits = 0;
    for message in messages(input) {
        let Ok(Some(Event::Commit(commit))) = decoder.decode(message, message.len() > 200) else {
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

/// As long as the stream is valid, a cluster's records decode to the same commits, each by itself.
fn check_records(input: &[u8]) {
    let (mut direct, mut assembler) = (decoder(), Assembler::new(String::new(), 0, usize::MAX));
    for message in messages(input) {
        let is_truncated = message.len() > 200;
        let event = direct.decode(message, is_truncated);
        let (Ok(event), Ok(())) = (event, assembler.push(message, is_truncated)) else {
            return;
        };
        let Some(Event::Commit(expected)) = event else {
            continue;
        };
        let record = Record::decode(&assembler.take().encode()).expect("a valid record");
        let mut fresh = decoder();
        let messages = record.transactions[0].messages.iter();
        let events = Vec::from_iter(messages.map(|it| fresh.decode(it, false)));
        assert_eq!(record.to, expected.seq);
        assert_eq!(events.last(), Some(&Ok(Some(Event::Commit(expected)))));
    }
}

fn messages(mut input: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let length = *input.split_off_first()?;
        input.split_off(..usize::from(length))
    })
}

fn decoder() -> Decoder {
    let columns = [("a", Type::Int), ("b", Type::Text)].map(|(name, kind)| Column {
        name: name.into(),
        kind,
        type_name: String::new(),
        is_nullable: true,
        is_captured: true,
        collation: None,
        comparison: Comparison::Order,
    });
    let table = Table {
        columns: columns.into(),
        key: vec![0],
        ..Table::default()
    };
    let target = Target::new(0, table.into(), vec![23, 25]);
    Decoder::new([(1, vec![target])].into(), LIMIT)
}
