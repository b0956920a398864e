//! Keeps the generated parts of the manual equal to the code.
//!
//! A page marks the place of each with `<!-- generated: NAME -->` and `<!-- end -->`.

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
    assert_parts(page, tables);
}

/// Checks that `docs/PAGE` has exactly these generated parts, by name.
///
/// # Panics
///
/// If a part is outdated, or only the page or only the code has it.
pub fn assert_parts(page: &str, parts: BTreeMap<&str, String>) {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
    let path = docs.join(page);
    let current = fs::read_to_string(&path).expect("the page exists");
    let expected = replace_parts(&current, parts);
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

fn replace_parts(page: &str, mut parts: BTreeMap<&str, String>) -> String {
    let mut sections = page.split(START);
    let mut replaced = sections.next().unwrap_or_default().to_owned();
    for section in sections {
        let (name, _) = section.split_once(" -->").expect("the marker is closed");
        let (_, prose) = section.split_once(END).expect("the part has an end marker");
        let Some(part) = parts.remove(name) else {
            panic!("the code does not generate `{name}`");
        };
        replaced += &format!("{START}{name} -->\n\n{part}\n{END}{prose}");
    }
    let unplaced = Vec::from_iter(parts.keys());
    assert!(unplaced.is_empty(), "the page lacks {unplaced:?}");
    replaced
}
