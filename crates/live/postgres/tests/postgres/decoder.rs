//! The `pgoutput` decoder on damaged input, and on interleaved transactions.

mod interleaving;
mod property;

use postgres::cluster::{Record, Transaction};

use crate::fixture::{assert_mentions, random};

const TRANSACTIONS: &[u8] = include_bytes!("../../../../../fuzz/seeds/pgoutput/transactions");
const STREAMED: &[u8] = include_bytes!("../../../../../fuzz/seeds/pgoutput/streamed");

#[test]
fn damaged_messages_never_give_invalid_commits() {
    assert_eq!(property::check(TRANSACTIONS).len(), 2);
    assert_eq!(property::check(STREAMED).len(), 2);
    let mut random = random(1);
    for seed in [vec![TRANSACTIONS; 20_000], vec![STREAMED; 4_000]].concat() {
        let mut input = seed.to_vec();
        for _ in 0..=random(3) {
            let index = random(input.len());
            input[index] = [random(256) as u8, input[random(input.len())]][random(2)];
        }
        property::check(&input);
    }
}

#[test]
fn a_cluster_record_of_format_1_is_read_and_others_are_refused() {
    let stored = b"\x01\x02db\x05\xac\x02\x01\x07\xc8\x01\x02\x01B\x01C";
    let expected = Record {
        origin: "db".into(),
        from: 5,
        to: 300,
        transactions: vec![Transaction {
            xid: 7,
            seq: 200,
            messages: vec![b"B".into(), b"C".into()],
        }],
    };
    assert_eq!(Record::decode(stored), Ok(expected));
    assert_mentions(&Record::decode(b"\x02").unwrap_err(), "unknown format 2");
    assert_mentions(&Record::decode(&stored[..9]).unwrap_err(), "damaged");
}
