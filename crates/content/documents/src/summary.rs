//! A document as a reader sees it.

use crate::Fetched;
use crate::front_matter::FrontMatter;
use crate::index::Description;
use crate::title::title_heading;

/// The title and tags of a version, as LOOKUP reports them, and its text.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Summary {
    /// The title from the metadata, the front matter, the first heading or the file name.
    pub title: String,
    /// True if the text shows the title, as a heading.
    pub is_title_in_text: bool,
    /// The tags from the metadata, the front matter and the text.
    pub tags: Vec<String>,
    /// The aliases from the front matter.
    pub aliases: Vec<String>,
    /// The body without its byte order mark and front matter.
    pub text: String,
}

impl Summary {
    /// Summarises a stored version.
    pub fn of(fetched: &Fetched) -> Self {
        let metadata = fetched.info.metadata.clone();
        let description = Description::of(&fetched.path, metadata, &fetched.body);
        let (front_matter, text) = FrontMatter::split(&fetched.body);
        Self {
            title: description.title().to_owned(),
            is_title_in_text: title_heading(text).as_deref() == Some(description.title()),
            tags: description.tags().map(str::to_owned).collect(),
            aliases: front_matter.aliases,
            text: String::from_utf8_lossy(text).into_owned(),
        }
    }

    /// Returns `body` without its byte order mark and front matter.
    pub fn text(body: &[u8]) -> String {
        String::from_utf8_lossy(FrontMatter::split(body).1).into_owned()
    }
}
