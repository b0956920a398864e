//! The syntax of MkDocs renders like its equivalent, and other text renders as it is.

use proptest::prelude::*;
use proptest::sample::select;
use views::{Links, Outline, markdown_options, translate_mkdocs};

use crate::{path, seeded};

fn html(text: &str) -> String {
    let mut options = markdown_options();
    options.render.r#unsafe = true;
    comrak::markdown_to_html(text, &options)
}

#[test]
fn each_construct_renders_like_its_equivalent() {
    for (source, equivalent) in [
        ("!!! tip \"*Hot*\"\n\n    a\nb", "> [!tip] *Hot*\n> a\n\nb"),
        ("???+ tip inline end\n\ta", "> [!tip]+\n> a"),
        ("- a\n\n    ??? tip\n        b", "- a\n\n  > [!tip]-\n  > b"),
        (
            "!!! tip\n    === \"C\"\n        ```\n        a\n\n        b\n        ```\n    \
             === \"D\"\n        ```\n        c\n        ```",
            "> [!tip]\n> > [!tab]+ C\n> > ```\n> > a\n> >\n> > b\n> > ```\n>\n\
             > > [!tab]+ D\n> > ```\n> > c\n> > ```",
        ),
        ("\\[\na\n+ b\n\\]", "```math\na\n+ b\n```"),
        ("$$a\n1. b$$", "```math\na\n1. b\n```"),
        (r"\begin{a}b\end{a}", "```math\n\\begin{a}b\\end{a}\n```"),
        (
            r"é \(n\), \(n^2\) \[\pi\] \[1\]",
            r"é $`n`$, $`n^2`$ $$\pi$$ \[1\]",
        ),
        ("## A ## {: #b .c d='e {f}' }", "## <a id=\"b\"></a>A"),
        ("## A {#a}", "## A"),
        ("<div id=a></div>\n## B", "<div id=a></div>\n\n## B"),
    ] {
        assert_eq!(
            html(&translate_mkdocs(source)),
            html(equivalent),
            "{source}"
        );
    }
}

#[test]
fn ordinary_markdown_is_unchanged() {
    for text in [
        r"\[1\]",
        r"\[a\] = \[b\], file\(s\), \[^1\], \[\[Pot#^rule\]\], \(C:\Users\)",
        "!!! wow\n\nTitle\n===",
        "`a\n!!! tip\n    b` `\\(x^2\\)`",
        "<pre>\n!!! tip\n    a\n</pre>",
        "# Sets {a, b}\n# Let {x=1}\n# `a {#b}`\n# {#if}\n# Empty {}",
        "$$\n\n\\begin{a}b\\end{a}\n$$",
        "$$a\nb$$",
    ] {
        assert_eq!(translate_mkdocs(text), text);
    }
}

#[test]
fn links_and_sections_agree_with_the_page() {
    let text = "# Tea\r\n## Pot {#lid}\r\n!!! tip\r\n\r\n    [[Cup]]\r\n";
    let source = path("/a.md");
    assert_eq!(
        Links::parse(&source, text),
        Links::parse(&source, "[[Cup]]")
    );
    assert_eq!(Outline::parse(text).section("Pot"), Some(7..text.len()));
}

#[test]
fn hostile_input_grows_by_a_bounded_factor() {
    let nested = (0..200).map(|depth| "\t".repeat(depth) + "!!! a\n");
    let indent = "  ".repeat(90);
    let blanks = "\n".repeat(10_000);
    for text in [
        nested.collect(),
        "\\[\n".repeat(10_000),
        format!("# a{}}}", " {b='".repeat(10_000)),
        format!("{}a\n\n{indent}!!! a{blanks}{indent}    b", "- ".repeat(90)),
    ] {
        assert!(translate_mkdocs(&text).len() < 2 * text.len());
    }
}

fn texts() -> impl Strategy<Value = String> {
    let pieces = "\n|\n|\n\n|\n    |\t|> |- |!!! a|??? a \"é\"|=== \"b\"|\\[|\\]|\\(|\\)|$$|\
                  x^2|é|`|```|# a| {#b}| {c='|'}|\
                  \\begin{a}|\\end{a}|<div id=a></div>|[a]: b|\0";
    let piece = select(Vec::from_iter(pieces.split('|')));
    prop::collection::vec(piece, 0..40).prop_map(|pieces| pieces.concat())
}

proptest! {
    #![proptest_config(seeded(2000))]

    #[test]
    fn a_bom_and_crlf_change_nothing(text in texts()) {
        let saved_on_windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        prop_assert_eq!(translate_mkdocs(&saved_on_windows), translate_mkdocs(&text));
    }

    #[test]
    fn code_is_unchanged(text in texts()) {
        let indent = |text: &str| format!("    {}", text.replace('\n', "\n    "));
        let fenced = format!("~~~\n{text}\n~~~");
        for code in [&fenced, &indent(&text)] {
            prop_assert_eq!(&translate_mkdocs(code), code);
        }
        let admonition = format!("!!! tip\n{}", indent(&fenced));
        prop_assert!(html(&translate_mkdocs(&admonition)).contains(&html(&fenced)));
    }
}
