//! Rewriting changes the paths of links, and nothing else.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use views::{Links, rewrite_links};

use crate::{path, seeded};

fn rename(text: &str) -> Option<String> {
    rewrite_links(text, |_, path| (path == "old").then(|| "new".to_owned()))
}

#[test]
fn only_the_paths_of_links_are_replaced() {
    // `@` stands for a path that is replaced.
    for template in [
        "[old](@#old \"old\") ![](<@?old>) [[ @ #old|old]] ![[@|a|30]] [[@]]",
        "[a][r]\r\n\r\n[r]:\r\n  @ 'old'\r\n",
        "| a |\n|---|\n| [[@\\|b]] |",
        "[a]: [[@]] and more\n\n[^1]: old",
        "!!! note\n    [a](@)\n",
        "<img src=\"@\">\n\ntext <a href='@#x'>src=\"old\"</a>",
        "\u{feff}---\rsee: '[[old]]'\r---\r`[[old]]` \\[a](old) [[@]]\r\r    [a](old)",
        "```\n[a](old)\n```\n$[a](old)$ [a](older) [a](old",
    ] {
        let renamed = rename(&template.replace('@', "old"));
        assert_eq!(renamed, Some(template.replace('@', "new")));
    }
}

#[test]
fn a_result_above_the_size_limit_is_refused() {
    let long = |_, _: &str| Some("x".repeat(4_000));
    assert_eq!(rewrite_links(&"[[a]] ".repeat(300), long), None);
}

const PIECES: &[&str] = &[
    "[a](old)", "[[old]]", "[", "]", "(", ")", "](", "]:", "`", "\\", "<", ">", "#", "|", "é", " ",
    "\n", "\r", "    ", "src=\"", "\"",
];

proptest! {
    #![proptest_config(seeded(500))]

    #[test]
    fn no_link_keeps_the_old_path_and_no_other_text_changes(pieces in vec(select(PIECES), 0..12)) {
        let text = pieces.concat();
        let renamed = rename(&text).unwrap();
        prop_assert_eq!(renamed.replace("new", "old"), text);
        let links = |text: &str| Links::parse(&path("/a.md"), text);
        let old = links("[a](old) [[old]]");
        prop_assert!(links(&renamed).as_slice().iter().all(|link| !old.as_slice().contains(link)));
    }
}
