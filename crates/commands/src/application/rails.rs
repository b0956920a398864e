//! Compares a database with `config/database.yml`, which decides in a Rails application.
//!
//! That file is a Ruby template, so only its text is searched. A setting that Ruby computes counts
//! as another database. A mismatch is therefore only a doubt, and must not stop a command.

use std::fs;
use std::path::Path;

use url::Url;

const FILE: &str = "config/database.yml";

/// Fails if the working directory has a Rails application that does not name this SQLite file.
pub fn check_rails_file(path: &Path) -> Result<(), String> {
    let Some(settings) = read_without(&["test:", "production:"]) else {
        return Ok(());
    };
    let settings = settings.replace("<%= Rails.env %>", "development");
    let mut words = settings.split([' ', '\n', '"', '\'', ':', '?']);
    if words.any(|word| path == Path::new(word.trim_start_matches("./"))) {
        return Ok(());
    }
    Err(with_fix(&format!("does not name {}", path.display())))
}

/// Fails if the working directory has a Rails application that may not use this variable's `url`.
pub(super) fn check_rails_variable(name: &str, url: &str) -> Result<(), String> {
    let Some(settings) = read_without(&["test:"]) else {
        return Ok(());
    };
    let reads_variable = |text: &str| text.split(['"', '\'']).any(|word| word == name);
    let is_other_url = |line: &str| line.trim_start().starts_with("url:") && !reads_variable(line);
    let lacks_database = |url: Url| !url.scheme().starts_with("sqlite") && url.path().len() <= 1;
    // Rails merges `DATABASE_URL` into the settings, unless those have a `url`.
    let cause = if name != "DATABASE_URL" && !reads_variable(&settings) {
        format!("does not read {name}")
    } else if settings.lines().any(is_other_url) {
        format!("has a `url`, which Rails prefers to {name}")
    } else if Url::parse(url).is_ok_and(lacks_database) {
        format!("adds the database's name to {name}")
    } else {
        return Ok(());
    };
    Err(with_fix(&cause))
}

fn with_fix(cause: &str) -> String {
    format!("{FILE} {cause}; pass the URL of the database in that file with --database")
}

/// The file's text, without its comments and these top-level `sections`.
fn read_without(sections: &[&str]) -> Option<String> {
    let text = Path::new(FILE).is_file().then(|| fs::read(FILE).ok())??;
    let text = String::from_utf8_lossy(&text);
    let mut is_skipped = false;
    let lines = text.lines().filter(|line| {
        if line.starts_with(char::is_alphabetic) {
            is_skipped = sections.iter().any(|section| line.starts_with(section));
        }
        !is_skipped && !line.trim_start().starts_with('#')
    });
    Some(Vec::from_iter(lines).join("\n"))
}
