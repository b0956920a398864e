//! The SQLite file of the search index. `docs/formats.md` describes it.
//!
//! FTS5's own `bm25` is not used: its statistics include documents that the caller cannot read,
//! and it costs ten times as much per match. A match must then yield the term's frequency in
//! another way, so `terms` has one row for each document and frequency. Document 5, with the text
//! "tea tea pot", has the rows `5 × 8 + 0: pot` and `5 × 8 + 1: tea`.

use std::error::Error;
use std::fs::{self, DirBuilder};
use std::io::ErrorKind;
use std::ops::{ControlFlow, Range};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use documents::{DESCRIPTION_REVISION, Fetched, Lookup, Match};
use jiff::Timestamp;
use rusqlite::{Connection, OptionalExtension, params};
use wire::{ContentHash, DocPath, Epoch};

use super::query::{Prefix, Term};
use super::record::{FREQUENCIES, Record};
use super::text::Passage;
use crate::indexer::Listing;

const FORMAT_VERSION: u32 = 2;

/// The rows of `terms` per document.
pub(super) const LEVELS: i64 = FREQUENCIES.len() as i64;

/// A crash can lose the latest commits, whose documents are then read again.
const SETTINGS: &str = "
    pragma locking_mode = exclusive;
    pragma journal_mode = wal;
    pragma journal_size_limit = 8388608;
    pragma synchronous = normal;
    pragma cache_size = -8192;
    pragma temp_store = memory;";

const SCHEMA: &str = "
    create table origin (epoch text not null);
    create table documents (
        id integer primary key, path text not null unique, version integer not null,
        hash blob not null, length integer not null, modified text not null,
        title text not null, tags text not null, metadata text not null);
    create virtual table names using fts5 (
        words, content = '', contentless_delete = 1, tokenize = ascii, detail = none);
    create virtual table terms using fts5 (
        words, content = '', contentless_delete = 1, tokenize = ascii, detail = none,
        prefix = '2 3');
    create virtual table phrases using fts5 (
        words, content = '', contentless_delete = 1, tokenize = ascii);";

const EXCERPT_SCHEMA: &str = "
    create table passages (
        id integer primary key, text text not null, section text, marks blob not null);
    create table positions (
        id integer not null, term text not null, positions blob not null,
        primary key (id, term)) without rowid;";

/// The rows of format 1 are searched until their documents are read again, which clearing the
/// hashes causes. Meanwhile each has an excerpt from its beginning, and no marks.
const FROM_FORMAT_1: &str = "
    insert into passages select id << 32, substr(text, 1, 1000), null, x'00' from texts;
    drop table texts;
    update documents set hash = zeroblob(32);";

/// Has the documents read again whose title may be another by the current rules. Only a level-1
/// heading was a title, so one that the text starts with is right.
const FROM_UNVERSIONED_TITLES: &str = "
    update documents set hash = zeroblob(32) where not exists (
        select 1 from passages
        where passages.id = documents.id << 32 and instr(text, title || char(10)) = 1);";

/// Has every document read again, because the index does not know the level of a heading.
const FROM_OTHER_TITLES: &str = "update documents set hash = zeroblob(32);";

const FTS_TABLES: [&str; 3] = ["names", "terms", "phrases"];

/// Each commit adds a segment to the FTS5 tables. Left alone, FTS5 merges hundreds of pages at
/// once, while searches wait. Instead, every commit merges up to this many of each table, and one
/// more for each [`TEXT_BYTES_PER_MERGED_PAGE`] that it adds.
const MERGED_PAGES_MIN: usize = 4;

/// A page has 4 KiB, and is merged up to eight times on its way into the largest segment.
const TEXT_BYTES_PER_MERGED_PAGE: usize = 512;

/// More than this file has. The default is 16.
const STATEMENTS_CACHED: usize = 32;

/// After any error, the caller must discard the database.
pub(super) type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

#[derive(Debug)]
pub(super) struct Database {
    connection: Connection,
    uncommitted_bytes: usize,
    pub(super) epoch: Epoch,
    /// What ranking needs of every document, in ascending order of id.
    pub(super) documents: Vec<Document>,
}

#[derive(Debug)]
pub(super) struct Document {
    pub(super) id: i64,
    pub(super) path: DocPath,
    pub(super) length: u32,
}

impl Database {
    /// Opens or creates the index in `directory`, or else in memory. Fails if it has an unknown
    /// format version or another epoch.
    pub(super) fn open(directory: Option<&Path>, epoch: &Epoch) -> Result<Self> {
        let connection = match directory {
            Some(directory) => {
                // It has the text of protected documents, which a relay keeps nowhere else on disk.
                let mut builder = DirBuilder::new();
                builder.recursive(true).mode(0o700).create(directory)?;
                Connection::open(std::path::absolute(directory.join("index.db"))?)?
            }
            None => Connection::open_in_memory()?,
        };
        connection.execute_batch(SETTINGS)?;
        connection.set_prepared_statement_cache_capacity(STATEMENTS_CACHED);
        let version: u32 = connection.query_row("pragma user_version", [], |row| row.get(0))?;
        let set_version = format!("pragma user_version = {FORMAT_VERSION};");
        if version == 0 {
            connection.execute_batch(&format!("begin; {SCHEMA} {EXCERPT_SCHEMA} {set_version}"))?;
            connection.execute("insert into origin values (?)", [epoch.as_str()])?;
            fts_command(&connection, "automerge", 0)?;
            connection.execute_batch("commit")?;
        } else if version == 1 {
            let upgrade = format!("begin; {EXCERPT_SCHEMA} {FROM_FORMAT_1} {set_version} commit");
            connection.execute_batch(&upgrade)?;
        } else if version != FORMAT_VERSION {
            return Err(format!("it has format version {version}").into());
        }
        // The tables are the same for every revision, so an earlier release can still use them.
        let revision: u8 = connection.query_row("pragma application_id", [], |row| row.get(0))?;
        if revision != DESCRIPTION_REVISION {
            let set_revision = format!("pragma application_id = {DESCRIPTION_REVISION};");
            let clear = match revision {
                0 => FROM_UNVERSIONED_TITLES,
                _ => FROM_OTHER_TITLES,
            };
            let upgrade = format!("begin; {clear} {set_revision} commit");
            connection.execute_batch(&upgrade)?;
        }
        let stored: String =
            connection.query_row("select epoch from origin", [], |row| row.get(0))?;
        if stored != epoch.as_str() {
            return Err("it belongs to another epoch".into());
        }
        Ok(Self {
            documents: read_documents(&connection)?,
            epoch: epoch.clone(),
            connection,
            uncommitted_bytes: 0,
        })
    }

    /// Deletes the index in `directory`, which must not be open.
    pub(super) fn delete(directory: Option<&Path>) -> Result<()> {
        match directory.map(fs::remove_dir_all) {
            Some(Err(error)) if error.kind() != ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Removes the documents that are not `listed`, and returns the listed ones that differ.
    pub(super) fn reconcile(&mut self, mut listed: Listing) -> Result<Vec<DocPath>> {
        let mut gone = Vec::new();
        let sql = "select path, version, hash from documents";
        let mut statement = self.connection.prepare(sql)?;
        let mut rows = statement.query([])?;
        while let Some(row) = rows.next()? {
            let path = DocPath::parse(row.get_ref(0)?.as_str()?)?;
            let version = row.get::<_, i64>(1)?.cast_unsigned();
            let stored = (version, ContentHash::from_bytes(row.get(2)?));
            match listed.get(&path) {
                None => gone.push(path),
                Some(current) if *current == stored => _ = listed.remove(&path),
                Some(_) => {}
            }
        }
        drop(rows);
        drop(statement);
        gone.iter().try_for_each(|path| self.remove(path))?;
        Ok(listed.into_keys().collect())
    }

    /// Adds or replaces a document. Searches see it before the commit.
    pub(super) fn insert(&mut self, fetched: &Fetched, record: &Record) -> Result<()> {
        self.remove(&fetched.path)?;
        let info = &fetched.info;
        let sql = "insert into documents values (null, ?, ?, ?, ?, ?, ?, ?, ?)";
        let id = self.connection.prepare_cached(sql)?.insert(params![
            fetched.path.as_str(),
            info.version.cast_signed(),
            info.content_hash.as_bytes(),
            record.length,
            info.modified.to_string(),
            record.title,
            record.tags,
            serde_json::to_string(&*info.metadata)?,
        ])?;
        let insert = |table: &str, id: i64, text: &str| {
            let sql = format!("insert into {table} values (?, ?)");
            self.connection.prepare_cached(&sql)?.execute((id, text))
        };
        self.insert_text(id, record)?;
        insert("names (rowid, words)", id, &record.names)?;
        insert("phrases (rowid, words)", id, &record.sequence)?;
        for (rowid, terms) in (id * LEVELS..).zip(&record.terms) {
            if !terms.is_empty() {
                insert("terms (rowid, words)", rowid, terms)?;
            }
        }
        self.uncommitted_bytes += record.sequence.len();
        // SQLite gives a new row the greatest id.
        self.documents.push(Document {
            id,
            path: fetched.path.clone(),
            length: record.length,
        });
        Ok(())
    }

    fn insert_text(&self, id: i64, record: &Record) -> Result<()> {
        let sql = "insert into passages values (?, ?, ?, ?)";
        let mut insert = self.connection.prepare_cached(sql)?;
        // A document without a passage would be taken for damage.
        let empty = [Passage {
            start: 0,
            section: None,
            marks: Vec::new(),
        }];
        let passages = if record.passages.is_empty() {
            &empty[..]
        } else {
            &record.passages[..]
        };
        let ends = passages[1..]
            .iter()
            .map(|next| next.start)
            .chain([record.text.len()]);
        for (passage, end) in passages.iter().zip(ends) {
            let text = &record.text[passage.start..end];
            let marks = postcard::to_vec(&passage.marks)?;
            insert.execute((passage_id(id, passage.start), text, &passage.section, marks))?;
        }
        let sql = "insert into positions values (?, ?, ?)";
        let mut insert = self.connection.prepare_cached(sql)?;
        for (term, positions) in &record.positions {
            insert.execute((id, term, &positions.encoded))?;
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, path: &DocPath) -> Result<()> {
        if self.connection.is_autocommit() {
            self.connection.execute_batch("begin")?;
        }
        let sql = "select id from documents where path = ?";
        let mut statement = self.connection.prepare_cached(sql)?;
        let found = statement.query_row([path.as_str()], |row| row.get::<_, i64>(0));
        let Some(id) = found.optional()? else {
            return Ok(());
        };
        let sql = "delete from passages where id >= ? and id < ?";
        let passages = [passage_id(id, 0), passage_id(id + 1, 0)];
        self.connection.prepare_cached(sql)?.execute(passages)?;
        let sql = "delete from positions where id = ?";
        self.connection.prepare_cached(sql)?.execute([id])?;
        let rows = ["documents", "names", "phrases"].map(|table| (table, id));
        let terms = (0..LEVELS).map(|level| ("terms", id * LEVELS + level));
        for (table, rowid) in rows.into_iter().chain(terms) {
            let sql = format!("delete from {table} where rowid = ?");
            self.connection.prepare_cached(&sql)?.execute([rowid])?;
        }
        if let Ok(index) = self.documents.binary_search_by_key(&id, |found| found.id) {
            self.documents.remove(index);
        }
        Ok(())
    }

    pub(super) fn commit(&mut self) -> Result<()> {
        if !self.connection.is_autocommit() {
            let added_bytes = std::mem::take(&mut self.uncommitted_bytes);
            let pages = MERGED_PAGES_MIN + added_bytes / TEXT_BYTES_PER_MERGED_PAGE;
            fts_command(&self.connection, "merge", pages as i64)?;
            self.connection.execute_batch("commit")?;
        }
        Ok(())
    }

    /// Passes the rows of an FTS5 table that match `expression` to `visit`, in ascending order.
    pub(super) fn for_each_match(
        &self,
        table: &str,
        expression: &str,
        mut visit: impl FnMut(i64) -> ControlFlow<()>,
    ) -> Result<()> {
        let sql = format!("select rowid from {table} (?) order by rowid");
        let mut statement = self.connection.prepare_cached(&sql)?;
        let mut rows = statement.query([expression])?;
        while let Some(row) = rows.next()?
            && visit(row.get_ref(0)?.as_i64()?).is_continue()
        {}
        Ok(())
    }

    /// Describes a document, if it passes the filter of `lookup`.
    pub(super) fn select(&self, id: i64, path: &DocPath, lookup: &Lookup) -> Result<Option<Match>> {
        let sql = "select title, tags, metadata, modified from documents where id = ?";
        let mut statement = self.connection.prepare_cached(sql)?;
        let row: (String, String, String, String) =
            statement.query_row([id], |row| row.try_into())?;
        let (title, tags, metadata, modified) = row;
        let metadata = serde_json::from_str(&metadata)?;
        let modified: Timestamp = modified.parse()?;
        Ok(lookup.select(path, &title, &tags, metadata, modified))
    }

    pub(super) fn version(&self, id: i64) -> Result<u64> {
        let sql = "select version from documents where id = ?";
        let mut statement = self.connection.prepare_cached(sql)?;
        Ok(statement
            .query_row([id], |row| row.get::<_, i64>(0))?
            .cast_unsigned())
    }

    /// Returns the passages that overlap these `bytes` of a document's text, and their text.
    pub(super) fn passages(&self, id: i64, bytes: Range<usize>) -> Result<(Vec<Passage>, String)> {
        let sql = "select id, text, section, marks from passages where id < ?3 and id >= (
            select max(id) from passages where id between ?1 and ?2) order by id";
        let mut statement = self.connection.prepare_cached(sql)?;
        let ids = [0, bytes.start, bytes.end].map(|offset| passage_id(id, offset));
        let mut rows = statement.query(ids)?;
        let mut passages = Vec::new();
        let mut text = String::new();
        while let Some(row) = rows.next()? {
            text.push_str(row.get_ref(1)?.as_str()?);
            passages.push(Passage {
                start: usize::try_from(row.get::<_, i64>(0)? - ids[0])?,
                section: row.get(2)?,
                marks: postcard::from_bytes(row.get_ref(3)?.as_blob()?)?,
            });
        }
        if passages.is_empty() {
            return Err("a document has no text".into());
        }
        Ok((passages, text))
    }

    /// Returns up to `count_max` occurrences of `term` in a long text, in no particular order.
    pub(super) fn positions(
        &self,
        id: i64,
        term: &Term,
        count_max: usize,
    ) -> Result<Vec<Range<usize>>> {
        let sql = "select positions from positions where id = ? and term between ? and ?";
        let mut statement = self.connection.prepare_cached(sql)?;
        let last_with_prefix = format!("{}{}", term.word, char::MAX);
        let prefixed = (term.prefix == Prefix::Anywhere).then_some((&term.word, &last_with_prefix));
        let forms = term.forms.iter();
        let forms = forms.filter(|form| prefixed.is_none() || !form.starts_with(&term.word));
        let mut found = Vec::new();
        for (first, last) in forms.map(|form| (form, form)).chain(prefixed) {
            let mut rows = statement.query((id, first, last))?;
            while found.len() < count_max
                && let Some(row) = rows.next()?
            {
                let mut encoded = row.get_ref(0)?.as_blob()?;
                let mut start = 0;
                while found.len() < count_max && !encoded.is_empty() {
                    let ((distance, len), rest): ((u32, u32), _) =
                        postcard::take_from_bytes(encoded)?;
                    start += distance as usize;
                    found.push(start..start + len as usize);
                    encoded = rest;
                }
            }
        }
        Ok(found)
    }
}

/// The row of the passage that starts at `offset` in the text of document `id`.
const fn passage_id(id: i64, offset: usize) -> i64 {
    (id << 32) + offset as i64
}

/// Runs one of FTS5's special commands on each of its tables.
fn fts_command(connection: &Connection, command: &str, argument: i64) -> Result<()> {
    for table in FTS_TABLES {
        let sql = format!("insert into {table} ({table}, rank) values (?, ?)");
        connection.execute(&sql, (command, argument))?;
    }
    Ok(())
}

fn read_documents(connection: &Connection) -> Result<Vec<Document>> {
    let mut documents = Vec::new();
    let mut statement = connection.prepare("select id, path, length from documents order by id")?;
    let mut rows = statement.query([])?;
    while let Some(row) = rows.next()? {
        documents.push(Document {
            id: row.get(0)?,
            path: DocPath::parse(row.get_ref(1)?.as_str()?)?,
            length: row.get(2)?,
        });
    }
    Ok(documents)
}
