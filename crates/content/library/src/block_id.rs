//! Block IDs, such as `^rule`, which let a link or an embed name a paragraph, list or quote.

use comrak::nodes::{NodeBlockId, NodeValue};
use comrak::{Arena, Node, node_matches};

/// Recognises the IDs that have a line of their own or touch an embed, which comrak leaves as text.
///
/// An unindented one labels the whole block above it, although Markdown reads it as a continuation
/// of that block's last paragraph. It becomes a paragraph after that block.
pub(crate) fn recognise_lines<'a>(arena: &'a Arena<'a>, root: Node<'a>) {
    for block in Vec::from_iter(root.children()) {
        let lines = block
            .descendants()
            .filter_map(|node| Some((node, id_line(node)?)));
        for (node, id) in Vec::from_iter(lines) {
            node.data_mut().value = NodeValue::BlockId(Box::new(NodeBlockId::new(id)));
            let line_break = node.previous_sibling().filter(|other| is_break(other));
            if line_break.is_some() && node.data().sourcepos.start.column == 1 {
                let paragraph: Node<'a> = arena.alloc(NodeValue::Paragraph.into());
                paragraph.append(node);
                block.insert_after(paragraph);
            }
            if let Some(line_break) = line_break {
                line_break.detach();
            }
        }
    }
}

/// The ID, if `node` is the last line of a paragraph and has nothing else, or follows an embed.
fn id_line(node: Node<'_>) -> Option<String> {
    let data = node.data();
    let NodeValue::Text(text) = &data.value else {
        return None;
    };
    let id = text.strip_prefix('^').filter(|id| !id.is_empty())?;
    let is_valid = id
        .chars()
        .all(|letter| letter.is_ascii_alphanumeric() || letter == '-');
    let can_precede = |other: Node<'_>| {
        is_break(other) || node_matches!(other, NodeValue::Image(_) | NodeValue::WikiLink(_))
    };
    let parent = node.parent()?;
    let is_last_line = node_matches!(parent, NodeValue::Paragraph)
        && node.previous_sibling().is_none_or(can_precede)
        && node.next_sibling().is_none();
    (is_valid && is_last_line).then(|| id.to_owned())
}

fn is_break(node: Node<'_>) -> bool {
    node_matches!(node, NodeValue::SoftBreak | NodeValue::LineBreak)
}

/// The block that ends with `^id`, or that precedes it if it stands alone. Within a list, that is
/// one paragraph, and otherwise the whole quote, callout or table.
pub(crate) fn find_block<'a>(root: Node<'a>, id: &str) -> Option<Node<'a>> {
    let label = root.descendants().find(|node| match &node.data().value {
        NodeValue::BlockId(label) => label.name == id,
        _ => false,
    })?;
    let holds_blocks = |node: Node<'a>| {
        node_matches!(
            node,
            NodeValue::Document | NodeValue::Item(_) | NodeValue::TaskItem(_)
        )
    };
    let mut ancestors = label.ancestors();
    let block = ancestors.find(|node| node.parent().is_some_and(holds_blocks))?;
    if block.first_child()?.same_node(label) {
        block.previous_sibling()
    } else {
        Some(block)
    }
}
