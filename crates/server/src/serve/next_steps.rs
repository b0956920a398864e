//! What `tidings dev` suggests for the application in the working directory.

use std::path::Path;

use commands::application::{FRAMEWORKS, FoundDatabase, Framework, Origin, find_databases};
use commands::terminal::{printable, shell_word};

use crate::config::{DatabaseUrl, Settings};

const ANY_FRAMEWORK: &str = "Add the middleware to your application (docs/guide/live-pages.md).\n";
const TRY_IT: &str = "Then open a page in two windows, and change something in one.\n\n";
const NO_DATABASE: &str = "Live pages are off, because no database is configured.";
const NONE_FOUND: &str = "\
Start again with your application's database, such as one of these:

  tidings dev --database sqlite:app.db
  tidings dev --database postgres://USER@HOST/NAME
  tidings dev --database mysql://USER@HOST/NAME

";

/// Returns `None` if a configuration file gives the server another purpose than live pages.
pub(super) fn text(settings: &Settings) -> Option<String> {
    let lines = Framework::detect(Path::new(".")).map(Framework::instructions);
    if settings.recordings().is_some() {
        return Some(lines.unwrap_or_else(list_guides) + TRY_IT);
    }
    if settings.uses_database() {
        return None;
    }
    let databases = match (found_databases(), &settings.file) {
        (Some(found), _) => found,
        (None, Some(_)) => return None,
        (None, None) => NONE_FOUND.to_owned(),
    };
    let lines = lines.unwrap_or_default();
    Some(format!("{NO_DATABASE}\n{databases}{lines}"))
}

fn list_guides() -> String {
    let lines = FRAMEWORKS
        .iter()
        .map(|Framework { name, guide, .. }| format!("  {name:<9}{guide}\n"));
    format!("{ANY_FRAMEWORK}\n{}\n", String::from_iter(lines))
}

/// The commands for the databases that the application names, if it names any.
pub(super) fn found_databases() -> Option<String> {
    let found = String::from_iter(find_databases().iter().map(suggestion));
    (!found.is_empty()).then(|| format!("Start again with your application's database:\n\n{found}"))
}

/// The command that chooses a database. It refers to a URL that has a password by its origin.
fn suggestion(FoundDatabase { origin, url }: &FoundDatabase) -> String {
    let (place, reference) = match origin {
        Origin::Variable(name) => (format!("From {name}"), format!("\"${name}\"")),
        Origin::EnvFile(file) => (format!("From {file}"), (*file).to_owned()),
        Origin::SqliteFile => (
            "A SQLite file".to_owned(),
            shell_word(url.as_deref().unwrap_or_default()),
        ),
    };
    let unusable =
        |cause: &str| format!("  {place}, but it cannot be used: {}\n\n", printable(cause));
    let url = match url {
        Ok(url) => url,
        Err(cause) => return unusable(cause),
    };
    let database = match DatabaseUrl::parse(url) {
        Ok(database) => database,
        Err(error) => return unusable(&error.to_string()),
    };
    let shown = database.to_string();
    let (note, argument) = match database {
        DatabaseUrl::Sqlite(path) if !path.exists() => {
            let note = ", once your migrations have created the file";
            (note.to_owned(), reference)
        }
        DatabaseUrl::Sqlite(_) => (String::new(), shell_word(&shown)),
        // A parameter can hold a secret under any name.
        _ if shown == *url && !url.contains('?') => (String::new(), shell_word(&shown)),
        _ => {
            let address = shown.split('?').next().unwrap_or_default();
            (format!(" ({})", printable(address)), reference)
        }
    };
    let argument = printable(&argument);
    format!("  {place}{note}:\n    tidings dev --database {argument}\n\n")
}
