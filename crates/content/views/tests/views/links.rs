//! Which document each way of writing a link leads to.

use views::{Destination, LinkIndex, Links};

use crate::path;

const SOURCE: &str = "/notes/tea/green.md";

const DOCUMENTS: [&str; 12] = [
    "/README.md",
    "/a/Pot.md",
    "/b/Pot.md",
    "/café.md",
    "/guide/index.md",
    "/notes/100%.md",
    "/notes/Water.md",
    "/notes/my cup.md",
    "/notes/tea/black.md",
    "/notes/tea/deep/er/Leaf.md",
    "/leaf.md",
    "/water.md",
];

fn targets(text: &str) -> String {
    let mut index = LinkIndex::default();
    for document in DOCUMENTS {
        index.insert(&path(document), Links::default());
    }
    let source = path(SOURCE);
    index.insert(&source, Links::parse(&source, text));
    let targets = index.outgoing(&source, &|_| true);
    for target in &targets {
        assert_eq!(index.backlinks(target, &|_| true), [path(SOURCE)], "{text}");
    }
    Vec::from_iter(targets.iter().map(ToString::to_string)).join(" ")
}

#[test]
fn markdown_links_resolve_as_in_a_browser() {
    for (url, expected) in [
        ("black.md", "/notes/tea/black.md"),
        ("./black.md?raw=1#top", "/notes/tea/black.md"),
        ("black", "/notes/tea/black.md"),
        ("black.MD", "/notes/tea/black.md"),
        ("black.markdown#top", "/notes/tea/black.md"),
        ("black.txt", ""),
        ("../my%20cup.md", "/notes/my cup.md"),
        ("<../my cup.md>", "/notes/my cup.md"),
        ("../100%.md", "/notes/100%.md"),
        ("%2e%2e/Water.md", "/notes/Water.md"),
        ("../../../../water.md", "/water.md"),
        ("/caf%C3%A9.md", "/café.md"),
        ("/cafe%CC%81", "/café.md"),
        ("/guide/", "/guide/index.md"),
        ("/", "/README.md"),
        ("Black.md", ""),
        ("/guide%2Findex.md", ""),
        ("/%ff%00.md", ""),
        ("//water.md", ""),
        ("https://example.com/water.md", ""),
        ("mailto:x/../black.md", ""),
        ("#top", ""),
    ] {
        assert_eq!(targets(&format!("[text]({url})")), expected, "{url}");
    }
}

#[test]
fn wiki_links_resolve_to_the_nearest_match() {
    for (target, expected) in [
        ("BLACK", "/notes/tea/black.md"),
        (" black.MD #Brewing | the other one", "/notes/tea/black.md"),
        ("black.Markdown", "/notes/tea/black.md"),
        ("my cup", "/notes/my cup.md"),
        ("CAFE\u{301}", "/café.md"),
        ("water", "/notes/Water.md"),
        ("/water", "/water.md"),
        ("../../water", "/water.md"),
        ("leaf", "/notes/tea/deep/er/Leaf.md"),
        ("pot", "/a/Pot.md"),
        ("b/pot", "/b/Pot.md"),
        ("ot", ""),
        ("/pot", ""),
        ("eep/er/leaf", ""),
        ("#Brewing", ""),
    ] {
        assert_eq!(targets(&format!("[[{target}]]")), expected, "{target}");
    }
}

#[test]
fn only_markup_counts_as_a_link() {
    for text in [
        "[text][ref]\n\n[ref]: black.md",
        "| a |\n|---|\n| [[black\\|alias]] |",
        "![[black]]",
        "\u{feff}---\r\nsee: '[[water]]'\r\n---\r\n[[black]]\r\n",
        "\u{feff}+++\r\n[[water]]\r\n+++\r\n[[black]]\r\n",
        "--- \nsee: '[[water]]'\n...\n[[black]]",
        "+++\n[[black]]",
        "+++\r[[water]]\r+++\r[[black]]",
        "`[[water]]` ![image](/water.md) [[black]]\n\n    [[pot]]",
    ] {
        assert_eq!(targets(text), "/notes/tea/black.md", "{text}");
    }
}

#[test]
fn fragments_are_kept() {
    let source = path(SOURCE);
    let markdown = Destination::markdown(&source, "a.md#caf%C3%A9").unwrap();
    assert_eq!(markdown.fragment.as_deref(), Some("café"));
    let wiki = Destination::wiki(&source, "a# 100%25 tea").unwrap();
    assert_eq!(wiki.fragment.as_deref(), Some("100%25 tea"));
}

#[test]
fn deep_nesting_and_many_links_are_bounded() {
    let (quotes, stars) = ("> ".repeat(20_000), "*".repeat(40_000));
    let nested = format!("{quotes}{stars}a [[black]] b{stars}");
    assert_eq!(targets(&nested), "/notes/tea/black.md");

    let many: String = (0..10_100).map(|n| format!("[[{n}]]\n\n")).collect();
    assert_eq!(Links::parse(&path(SOURCE), &many).as_slice().len(), 10_000);
}
