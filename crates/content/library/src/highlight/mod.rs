//! Highlights fenced code with classes, to which `prose.css` gives colours.
//!
//! `hl-lite` has lexers for twelve languages, and [`keywords`] covers others more coarsely. Grammar
//! engines such as syntect are more exact, but add megabytes to the binary.

mod keywords;

use std::fmt::{self, Write};

use comrak::html::Context;
use comrak::nodes::NodeCodeBlock;
use hl_lite::{Kind, Lang, Span};

use crate::limits::{CODE_BLOCK_BYTES_MAX, CODE_TOKENS_MAX};

/// The classes that the sanitiser has to keep.
pub(crate) const CLASSES: [&str; 6] = [COMMENT, FUNCTION, KEYWORD, LITERAL, NAME, STRING];

const COMMENT: &str = "hl-comment";
const FUNCTION: &str = "hl-function";
const KEYWORD: &str = "hl-keyword";
const LITERAL: &str = "hl-literal";
const NAME: &str = "hl-name";
const STRING: &str = "hl-string";

/// Highlights the blocks of one document, until it has seen [`CODE_TOKENS_MAX`] tokens.
#[derive(Default)]
pub(crate) struct Highlighter {
    token_count: usize,
}

impl Highlighter {
    /// Returns `None` for an unknown language, and beyond a limit.
    pub(crate) fn tokens<'a>(&mut self, block: &'a NodeCodeBlock) -> Option<Vec<Span<'a>>> {
        let code = &block.literal;
        if code.len() > CODE_BLOCK_BYTES_MAX || self.token_count > CODE_TOKENS_MAX {
            return None;
        }
        let language = language(&block.info);
        let tokens = match Lang::from_slug(&language) {
            Some(lexer) => hl_lite::highlight(lexer, code),
            None => keywords::Syntax::named(&language)?.tokens(code),
        };
        self.token_count += tokens.len();
        (self.token_count <= CODE_TOKENS_MAX).then_some(tokens)
    }
}

/// Writes the tokens, each with the class of its kind.
pub(crate) fn format<T>(context: &mut Context<T>, tokens: &[Span<'_>]) -> fmt::Result {
    for token in tokens {
        if let Some(class) = class(token.kind) {
            write!(context, "<span class=\"{class}\">")?;
            context.escape(token.text)?;
            context.write_str("</span>")?;
        } else {
            context.escape(token.text)?;
        }
    }
    Ok(())
}

/// The language in an info string such as `rust,ignore`, `JS title="a"` or `{.cpp file=a}`.
fn language(info: &str) -> String {
    let mut words = info.split([' ', '\t', ',', ':', '.', '{', '}']);
    let first = words.find(|word| !word.is_empty());
    first.unwrap_or_default().to_ascii_lowercase()
}

fn class(kind: Kind) -> Option<&'static str> {
    match kind {
        Kind::Comment => Some(COMMENT),
        Kind::Function | Kind::Attribute => Some(FUNCTION),
        Kind::Keyword | Kind::Tag => Some(KEYWORD),
        Kind::Number | Kind::Constant => Some(LITERAL),
        Kind::Type | Kind::Property | Kind::Variable => Some(NAME),
        Kind::String => Some(STRING),
        Kind::Plain | Kind::Operator | Kind::Punctuation => None,
    }
}
