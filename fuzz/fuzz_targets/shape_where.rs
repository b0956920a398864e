//! A shape's `where`: the printed SQL has none of the client's text. Input: a clause, then one line
//! for each parameter.

#![no_main]

use database::{Column, Comparison, Dialect, Table, Type};
use libfuzzer_sys::fuzz_target;
use shapes::{Clause, Printer};

const COLUMNS: [(&str, Type); 7] = [
    ("id", Type::Int),
    ("title", Type::Text),
    ("done", Type::Bool),
    ("due", Type::Time),
    ("tags", Type::Array),
    ("state", Type::Enum),
    ("hidden", Type::Text),
];

const WORDS: &str = r#"SELECT FROM WHERE "s"."t" "id" "title" "done" "due" "tags" AND OR NOT IS NULL
    TRUE FALSE true false = <> < <= > >= ANY LIKE ILIKE GLOB COLLATE "default" CAST AS text
    "state" text[] @> <@ && coalesce concat length lower upper :"value"#;

fuzz_target!(|input: &str| {
    let mut lines = input.lines();
    let text = lines.next().unwrap_or_default();
    let params = (1..)
        .zip(lines)
        .map(|(at, it)| (format!("{at}"), Some(it.to_owned())));
    let Ok(clause) = Clause::parse(text, &params.collect()) else {
        return;
    };
    let columns = COLUMNS.map(|(name, kind)| Column {
        name: name.into(),
        kind,
        type_name: format!("{kind:?}").replace("Array", "text"),
        is_nullable: true,
        is_captured: true,
        is_set_on_update: false,
        comparison: Comparison::Order,
        collation: None,
    });
    let table = Table {
        schema: "s".into(),
        name: "t".into(),
        columns: columns.into(),
        ..Table::default()
    };
    for dialect in [Dialect::Postgres, Dialect::Sqlite] {
        let mut printer = Printer::new(&table, dialect, &[0, 1, 2, 3, 4, 5]);
        if printer.filter(&clause).is_err() {
            continue;
        }
        let select = printer.finish(&[0]);
        let is_parameter = |word: &str| {
            let number = word.strip_suffix('"').and_then(|it| it.parse().ok());
            number.is_some_and(|it| (1..=select.params.len()).contains(&it))
        };
        for word in select
            .sql
            .split([' ', '(', ')', ','])
            .filter(|it| !it.is_empty())
        {
            let is_fixed = WORDS.split_whitespace().any(|it| it == word);
            assert!(is_fixed || is_parameter(word), "{word} in {}", select.sql);
        }
    }
});
