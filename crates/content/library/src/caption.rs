//! Markdown within HTML blocks, such as `<figcaption>The line $y=x$</figcaption>`, which CommonMark
//! leaves as text.

use comrak::nodes::NodeValue;
use comrak::{Arena, Node, Options, node_matches};

/// A block that has one of these is left as it is.
const VERBATIM_TAGS: &str = "<!-- <code <kbd <pre <samp <script <style <textarea <tt";

/// Parses the text between two tags as Markdown, if it has a formula or a link, or is all
/// emphasised.
pub(crate) fn recognise<'a>(arena: &'a Arena<'a>, root: Node<'a>, options: &Options<'_>) {
    let blocks = root
        .descendants()
        .filter_map(|node| Some((node, html_with_markup(node)?)));
    for (block, html) in Vec::from_iter(blocks) {
        let insert_html = |html: &str| {
            block.insert_before(arena.alloc(NodeValue::HtmlInline(html.to_owned()).into()));
        };
        let mut copied = 0;
        for (tag_end, _) in html.match_indices('>') {
            let rest = &html[tag_end + 1..];
            let (text, after) = rest.split_at(rest.find(['<', '>']).unwrap_or(rest.len()));
            // Text that `>` follows may be within an attribute.
            if !after.starts_with('>')
                && let Some(paragraph) = parse_caption(arena, text.trim(), options)
            {
                let start = html.len() - rest.trim_start().len();
                insert_html(&html[copied..start]);
                while let Some(inline) = paragraph.first_child() {
                    block.insert_before(inline);
                }
                copied = start + text.trim().len();
            }
        }
        if copied > 0 {
            insert_html(&html[copied..]);
            block.detach();
        }
    }
}

fn html_with_markup(node: Node<'_>) -> Option<String> {
    let NodeValue::HtmlBlock(html) = &node.data().value else {
        return None;
    };
    let lowercase = html.literal.to_ascii_lowercase();
    let is_verbatim = VERBATIM_TAGS.split(' ').any(|tag| lowercase.contains(tag));
    (lowercase.contains(['$', '*', ']']) && !is_verbatim).then(|| html.literal.clone())
}

fn parse_caption<'a>(arena: &'a Arena<'a>, text: &str, options: &Options<'_>) -> Option<Node<'a>> {
    let has_markup = text.contains("](") || text.starts_with('*') && text.ends_with('*');
    if !has_markup && !text.contains('$') {
        return None;
    }
    let block = comrak::parse_document(arena, text, options).first_child()?;
    let is_paragraph = node_matches!(block, NodeValue::Paragraph) && block.next_sibling().is_none();
    let is_formula = |node: Node<'_>| node_matches!(node, NodeValue::Math(_));
    (is_paragraph && (has_markup || block.descendants().any(is_formula))).then_some(block)
}
