//! Front matter and headings: titles and tags are bounded, and a BOM changes nothing.

#![no_main]

// These modules are private to `documents`, whose public interface needs a data directory.
#[path = "../../crates/content/documents/src/front_matter.rs"]
mod front_matter;
#[path = "../../crates/content/documents/src/title.rs"]
mod title;

use libfuzzer_sys::fuzz_target;
use wire::DocPath;
use wire::limits::PUBLISHER_LEN_MAX;

use front_matter::FrontMatter;

type PublisherMetadata = std::collections::BTreeMap<String, String>;

fuzz_target!(|text: &str| {
    for fence in ["", "---\n", "+++\n"] {
        let body = format!("{fence}{}\n{fence}", text.trim_start_matches('\u{feff}'));
        let (fields, rest) = FrontMatter::split(body.as_bytes());
        let title = title::title_of(&DocPath::root(), &PublisherMetadata::new(), &fields, rest);
        assert!(title.len() <= PUBLISHER_LEN_MAX && fields.tags.len() <= PUBLISHER_LEN_MAX);
        assert!(!title.contains('\n') && !fields.tags.contains('\n'));
        let marked = format!("\u{feff}{body}");
        assert_eq!(FrontMatter::split(marked.as_bytes()), (fields, rest));
    }
});
