//! Keeps the generated tables of the manual equal to the code.
//!
//! A page marks the place of each table with `<!-- generated: NAME -->` and `<!-- end -->`.

use std::collections::BTreeMap;
use std::path::Path;
use std::{env, fs};

/// If this variable is set, an outdated page is rewritten instead of failing its test.
const UPDATE_VARIABLE: &str = "UPDATE_DOCS";

const START: &str = "<!-- generated: ";
const END: &str = "<!-- end -->";

/// Checks that `docs/PAGE` has exactly these tables. Each row comes with the name of its table.
///
/// # Panics
///
/// If a table is outdated, has no place on the page, or has a place but no rows.
pub fn assert_tables(page: &str, columns: &[&str], rows: Vec<(&str, Vec<String>)>) {
    let separator = "---|".repeat(columns.len());
    let header = format!("| {} |\n|{separator}\n", columns.join(" | "));
    let mut tables = BTreeMap::new();
    for (name, cells) in rows {
        let table = tables.entry(name).or_insert_with(|| header.clone());
        *table += &format!("| {} |\n", cells.join(" | "));
    }
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
    let path = docs.join(page);
    let current = fs::read_to_string(&path).expect("the page exists");
    let expected = replace_tables(&current, tables);
    if env::var_os(UPDATE_VARIABLE).is_some() {
        fs::write(path, expected).expect("the page is writable");
        return;
    }
    let mut lines = current.lines().zip(expected.lines());
    if let Some((found, wanted)) = lines.find(|(found, wanted)| found != wanted) {
        panic!(
            "docs/{page} is outdated; run this test with {UPDATE_VARIABLE}=1\n\
             page: {found}\ncode: {wanted}"
        );
    }
}

fn replace_tables(page: &str, mut tables: BTreeMap<&str, String>) -> String {
    let mut parts = page.split(START);
    let mut replaced = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (name, _) = part.split_once(" -->").expect("the marker is closed");
        let (_, prose) = part.split_once(END).expect("the table has an end marker");
        let Some(table) = tables.remove(name) else {
            panic!("the code has no rows for the table `{name}`");
        };
        replaced += &format!("{START}{name} -->\n\n{table}\n{END}{prose}");
    }
    let unplaced = Vec::from_iter(tables.keys());
    assert!(unplaced.is_empty(), "the page lacks tables {unplaced:?}");
    replaced
}
