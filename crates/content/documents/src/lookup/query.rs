//! What a LOOKUP asks, read out of the request's metadata.

use thiserror::Error;
use wire::limits::{
    LOOKUP_QUERY_CHARS_MIN, LOOKUP_ROWS_DEFAULT, LOOKUP_ROWS_MAX, LOOKUP_TERMS_MAX,
};

use super::filter::Filter;
use crate::index::Term;
use crate::relay::Query;

/// The query that every document matches.
const ANY: &str = "*";

/// Symbols, CJK scripts and emoji, in which one character can be a word, start here.
const WORD_CHARACTERS_START: char = '\u{2600}';

/// The keys of a LOOKUP as they came.
#[derive(Clone, Copy, Debug, Default)]
pub struct LookupRequest<'a> {
    /// `query`, or the empty text.
    pub query: &'a str,
    /// `filter`.
    pub filter: Option<&'a str>,
    /// `limit`.
    pub limit: Option<&'a str>,
    /// `match`.
    pub mode: Option<&'a str>,
}

/// A legal question.
#[derive(Clone, Debug)]
pub struct Lookup {
    pub(super) query: String,
    pub(super) terms: Terms,
    /// A query of several words as one term, to match a tag that contains spaces.
    pub(super) phrase: Option<Term>,
    pub(super) filter: Filter,
    filter_text: String,
    pub(super) limit: usize,
}

/// The terms that are looked for.
#[derive(Clone, Debug)]
pub(super) enum Terms {
    /// Every document matches.
    Any,
    /// One of these, all distinct, is enough.
    Some(Vec<Term>),
}

impl Lookup {
    /// Reads a question.
    pub fn parse(request: LookupRequest<'_>) -> Result<Self, LookupError> {
        match request.mode {
            None | Some("catalog" | "body") => {}
            Some(_) => return Err(LookupError::Mode),
        }
        let words = Vec::from_iter(request.query.split_whitespace());
        Ok(Self {
            terms: terms(request.query)?,
            phrase: Term::new(&words.join(" ")).filter(|_| words.len() > 1),
            filter: Filter::parse(request.filter.unwrap_or_default())?,
            filter_text: request.filter.unwrap_or_default().to_owned(),
            limit: request.limit.map_or(Ok(LOOKUP_ROWS_DEFAULT), limit)?,
            query: request.query.to_owned(),
        })
    }

    /// Asks for the first `limit` of all documents.
    pub fn all(limit: usize) -> Self {
        Self {
            query: ANY.to_owned(),
            terms: Terms::Any,
            phrase: None,
            filter: Filter::default(),
            filter_text: String::new(),
            limit: limit.min(LOOKUP_ROWS_MAX),
        }
    }

    /// Returns the maximum number of matches.
    pub const fn limit(&self) -> usize {
        self.limit
    }

    /// Returns true if there are conditions on tags or metadata.
    pub fn has_filter(&self) -> bool {
        self.filter != Filter::default()
    }

    /// Returns the search in the form that a relay forwards.
    pub fn to_query(&self) -> Query {
        Query {
            text: self.query.clone(),
            filter: self.filter_text.clone(),
            limit: self.limit,
        }
    }

    /// Parses a forwarded search. Its limit includes the row that detects an incomplete result.
    pub(crate) fn from_query(query: &Query) -> Result<Self, LookupError> {
        let mut lookup = Self::parse(LookupRequest {
            query: &query.text,
            filter: Some(&query.filter),
            limit: None,
            mode: None,
        })?;
        lookup.limit = query.limit.clamp(1, LOOKUP_ROWS_MAX + 1);
        Ok(lookup)
    }
}

fn terms(query: &str) -> Result<Terms, LookupError> {
    let query = query.trim();
    if query == ANY {
        return Ok(Terms::Any);
    }
    let is_word = query.starts_with(|first| first >= WORD_CHARACTERS_START);
    if query.chars().count() < LOOKUP_QUERY_CHARS_MIN && !is_word {
        return Err(LookupError::Query);
    }
    let mut terms: Vec<_> = query.split_whitespace().filter_map(Term::new).collect();
    terms.sort_unstable();
    terms.dedup();
    if terms.len() > LOOKUP_TERMS_MAX {
        return Err(LookupError::Terms { count: terms.len() });
    }
    Ok(Terms::Some(terms))
}

fn limit(text: &str) -> Result<usize, LookupError> {
    match text.parse() {
        Ok(0) | Err(_) => Err(LookupError::Limit),
        Ok(limit) => Ok(LOOKUP_ROWS_MAX.min(limit)),
    }
}

/// Why a question is refused; all of them are the asker's fault.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum LookupError {
    /// A clause of the filter isn't `key=value`.
    #[error("malformed filter clause {clause:?}")]
    Clause {
        /// The clause.
        clause: String,
    },
    /// A `modified-after` or `modified-before` is neither a date nor RFC 3339.
    #[error("invalid date {value:?} in filter")]
    Date {
        /// What was given.
        value: String,
    },
    /// The limit is no positive number.
    #[error("invalid limit")]
    Limit,
    /// `match` is neither of its two words.
    #[error("match must be catalog or body")]
    Mode,
    /// The query is too short or missing.
    #[error("query must be at least {LOOKUP_QUERY_CHARS_MIN} characters")]
    Query,
    /// The query has too many distinct terms.
    #[error("query has too many terms: {count} > {LOOKUP_TERMS_MAX}")]
    Terms {
        /// How many.
        count: usize,
    },
}
