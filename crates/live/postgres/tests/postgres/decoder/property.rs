//! What holds for any input to the decoder. The fuzz target shares this file.

use database::{Change, Column, Commit, Comparison, Error, Table, Type, Value};
use postgres::cluster::{Assembler, Record};
use postgres::pgoutput::{Decoder, Event, Reassembler, Target};

pub(crate) const LIMIT: usize = 500;

/// Decodes messages that each follow a length byte, and returns the commits.
pub(crate) fn check(input: &[u8]) -> Vec<Commit> {
    check_records(input);
    let mut reassembler = Reassembler::new(LIMIT);
    let mut decoder = decoder();
    let outcomes = messages(input).map(|message| decode(&mut reassembler, &mut decoder, message));
    let commits = Vec::from_iter(outcomes.flatten().flatten());
    for commit in &commits {
        assert!(commit.changes.iter().map(Change::bytes).sum::<usize>() <= LIMIT);
        for Change { old_key, row, .. } in &commit.changes {
            assert!(old_key.is_some() || row.is_some());
            assert!(matches!(old_key.as_deref(), None | Some([Value::Int(_)])));
            assert!(matches!(row.as_deref(), None | Some([Value::Int(_), _])));
        }
    }
    commits
}

/// Returns the commit that `message` completes.
fn decode(
    reassembler: &mut Reassembler,
    decoder: &mut Decoder,
    message: &[u8],
) -> Result<Option<Commit>, Error> {
    let is_truncated = message.len() > 200;
    let mut event = None;
    if !reassembler.absorb(message, is_truncated)? {
        event = decoder.decode(message, is_truncated)?;
    }
    for message in Vec::from_iter(std::iter::from_fn(|| reassembler.pop())) {
        event = decoder.decode(&message, false)?;
    }
    Ok(match event {
        Some(Event::Commit(commit)) => Some(commit),
        _ => None,
    })
}

/// As long as the stream is valid, a cluster's records decode to the same commits, each by itself.
fn check_records(input: &[u8]) {
    let (mut direct, mut assembler) = (decoder(), Assembler::new(String::new(), 0, usize::MAX));
    let mut reassembler = Reassembler::new(usize::MAX);
    for message in messages(input) {
        let commit = decode(&mut reassembler, &mut direct, message);
        let (Ok(commit), Ok(())) = (commit, assembler.push(message, message.len() > 200)) else {
            return;
        };
        let Some(expected) = commit else {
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
        is_set_on_update: false,
        collation: None,
        comparison: Comparison::Order,
    });
    let table = Table {
        columns: columns.into(),
        key: vec![0],
        ..Table::default()
    };
    let table = std::sync::Arc::new(table);
    let target = |id| vec![Target::new(id, table.clone(), vec![23, 25])];
    Decoder::new([(1, target(0)), (2, target(1))].into(), LIMIT)
}
