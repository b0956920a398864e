//! Renders Markdown as HTML that is safe to embed and the same for every reader.

use comrak::nodes::{NodeLink, NodeValue};
use comrak::{Anchorizer, Arena, Node, node_matches};
use wire::DocPath;

use crate::html_cost;
use crate::limits::{HTML_BYTES_MAX, NESTING_MAX, OUTLINE_MAX};
use crate::sanitize::{self, Sanitized};

/// A rendered text.
#[derive(Debug)]
pub(crate) struct Markup {
    pub(crate) html: Sanitized,
    /// The headings of levels 2 and 3.
    pub(crate) outline: Vec<Heading>,
    /// True if the text has a level-1 heading.
    pub(crate) has_title: bool,
}

#[derive(Debug)]
pub(crate) struct Heading {
    pub(crate) level: u8,
    pub(crate) id: String,
    pub(crate) text: String,
}

/// Renders the `text` of the document `source`, which must not have front matter.
pub(crate) fn render(source: &DocPath, text: &str) -> Markup {
    let mut options = views::markdown_options();
    options.extension.front_matter_delimiter = None;
    options.extension.header_id_prefix = Some(String::new());
    options.render.tasklist_classes = true;
    // The sanitiser removes what is unsafe.
    options.render.r#unsafe = true;

    let arena = Arena::new();
    let root = comrak::parse_document(&arena, text, &options);
    prepare(&arena, root);
    let mut html = String::new();
    // Writing to a string cannot fail.
    let _ = comrak::format_html(root, &options, &mut html);
    let is_html =
        |node: Node<'_>| node_matches!(node, NodeValue::HtmlBlock(_) | NodeValue::HtmlInline(_));
    if root.descendants().any(is_html) && html_cost::is_excessive(&html) {
        options.render.escape = true;
        html.clear();
        let _ = comrak::format_html(root, &options, &mut html);
    }
    let html = Some(html).filter(|html| html.len() <= HTML_BYTES_MAX);
    let Some(html) = html.and_then(|html| sanitize::clean(source, &html)) else {
        return Markup {
            html: Sanitized::preformatted(text),
            outline: Vec::new(),
            has_title: false,
        };
    };
    let mut outline = headings(root);
    let has_title = outline.iter().any(|it| it.level == 1) || html.text.contains("<h1");
    outline.retain(|heading| matches!(heading.level, 2 | 3));
    outline.truncate(OUTLINE_MAX);
    Markup {
        html,
        outline,
        has_title,
    }
}

/// Flattens content that is nested too deeply, and turns wiki links into links.
fn prepare<'a>(arena: &'a Arena<'a>, root: Node<'a>) {
    let mut stack = vec![(root, 0)];
    while let Some((node, depth)) = stack.pop() {
        let mut ast = node.data_mut();
        if let NodeValue::WikiLink(link) = &ast.value {
            let url = sanitize::wiki_url(&link.url);
            ast.value = NodeValue::Link(Box::new(NodeLink::new(url, "")));
        }
        drop(ast);
        // Lists and tables cannot contain text directly.
        let needs_children = node_matches!(
            node,
            NodeValue::List(_) | NodeValue::Table(_) | NodeValue::TableRow(_)
        );
        if depth < NESTING_MAX || needs_children {
            stack.extend(node.children().map(|child| (child, depth + 1)));
        } else if let Some(first) = node.first_child() {
            let text = NodeValue::Text(node.collect_text().into());
            let mut flat: Node<'a> = arena.alloc(text.into());
            if first.data().value.block() {
                let paragraph: Node<'a> = arena.alloc(NodeValue::Paragraph.into());
                paragraph.append(flat);
                flat = paragraph;
            }
            while let Some(child) = node.first_child() {
                child.detach();
            }
            node.append(flat);
        }
    }
}

/// Returns all headings, with the ids that comrak gives them.
fn headings(root: Node<'_>) -> Vec<Heading> {
    let mut anchors = Anchorizer::new();
    let headings = root.descendants().filter_map(|node| {
        let NodeValue::Heading(heading) = &node.data().value else {
            return None;
        };
        let text = node.collect_text();
        Some(Heading {
            level: heading.level,
            id: anchors.anchorize(&text),
            text,
        })
    });
    headings.collect()
}
