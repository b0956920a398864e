//! Links in Markdown: a document is a backlink of every document that it links to.

#![no_main]

use libfuzzer_sys::fuzz_target;
use views::{Link, LinkIndex, Links};
use wire::DocPath;

fuzz_target!(|text: &str| {
    let path = |text| DocPath::parse(text).expect("the path is valid");
    let source = path("/a/b.md");
    let links = Links::parse(&source, text);
    let mut index = LinkIndex::default();
    for target in ["/a.md", "/a/a.md", "/b/A.md", "/b/index.md"] {
        index.insert(&path(target), Links::default());
    }
    for link in links.as_slice() {
        if let Link::Path(target) = link {
            index.insert(target, Links::default());
        }
    }
    index.insert(&source, links);
    for target in index.outgoing(&source, &|_| true) {
        assert_eq!(index.backlinks(&target, &|_| true), [source.clone()]);
    }
});
