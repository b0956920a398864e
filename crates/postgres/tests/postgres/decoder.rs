//! The `pgoutput` decoder on damaged input.

mod property;

use crate::fixture::random;

const TRANSACTIONS: &[u8] = include_bytes!("../../../../fuzz/seeds/pgoutput/transactions");

#[test]
fn damaged_messages_never_give_invalid_commits() {
    assert_eq!(property::check(TRANSACTIONS), 2);
    let mut random = random(1);
    for _ in 0..20_000 {
        let mut input = TRANSACTIONS.to_vec();
        for _ in 0..=random(3) {
            let index = random(input.len());
            input[index] = [random(256) as u8, input[random(input.len())]][random(2)];
        }
        property::check(&input);
    }
}
