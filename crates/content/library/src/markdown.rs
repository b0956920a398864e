//! Renders Markdown as HTML that is safe to embed and the same for every reader.

use comrak::nodes::{NodeLink, NodeValue};
use comrak::{Anchorizer, Arena, Node, Options, node_matches};
use views::{Outline, translate_mkdocs};
use wire::DocPath;

use crate::attachment::convert_embed;
use crate::formatter::format;
use crate::limits::{HTML_BYTES_MAX, NESTING_MAX, OUTLINE_MAX};
use crate::sanitize::{self, Sanitized};
use crate::{block_id, caption, html_cost};

/// A rendered text.
#[derive(Debug)]
pub(crate) struct Markup {
    pub(crate) html: Sanitized,
    /// The headings of levels 2 and 3.
    pub(crate) outline: Vec<Heading>,
    /// True if the text has a level-1 heading, or another that is the document's title.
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
    let mut options = options();
    options.extension.header_id_prefix = Some(String::new());
    let arena = Arena::new();
    let root = parse(&arena, &translate_mkdocs(text), &options);
    caption::recognise(&arena, root, &options);
    prepare(&arena, root);
    let Some(html) = sanitized(source, root, options) else {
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

/// Renders a section, a block such as `^id`, or with an empty `part` the whole text. Its headings
/// have no IDs, which belong to the embedding page. Returns `None` if there is no such part.
pub(crate) fn render_part(source: &DocPath, text: &str, part: &str) -> Option<Markup> {
    let text = &*translate_mkdocs(text);
    let label = part.strip_prefix('^');
    let text = if part.is_empty() || label.is_some() {
        text
    } else {
        &text[Outline::parse(text).section(part)?]
    };
    let options = options();
    let arena = Arena::new();
    let root = parse(&arena, text, &options);
    if let Some(id) = label {
        let block = block_id::find_block(root, id)?;
        while let Some(child) = root.first_child() {
            child.detach();
        }
        root.append(block);
    }
    caption::recognise(&arena, root, &options);
    prepare(&arena, root);
    Some(Markup {
        html: sanitized(source, root, options)?,
        outline: Vec::new(),
        has_title: false,
    })
}

fn parse<'a>(arena: &'a Arena<'a>, text: &str, options: &Options<'_>) -> Node<'a> {
    let root = views::parse_markdown(arena, text, options);
    block_id::recognise_lines(arena, root);
    root
}

fn options() -> Options<'static> {
    let mut options = views::markdown_options();
    options.extension.front_matter_delimiter = None;
    options.render.tasklist_classes = true;
    // The sanitiser removes what is unsafe.
    options.render.r#unsafe = true;
    options
}

/// Returns `None` if the result is too large.
fn sanitized(source: &DocPath, root: Node<'_>, mut options: Options<'_>) -> Option<Sanitized> {
    let mut html = format(root, &options);
    let is_html =
        |node: Node<'_>| node_matches!(node, NodeValue::HtmlBlock(_) | NodeValue::HtmlInline(_));
    if root.descendants().any(is_html) && html_cost::is_excessive(&html) {
        options.render.escape = true;
        html = format(root, &options);
    }
    let html = Some(html).filter(|html| html.len() <= HTML_BYTES_MAX)?;
    sanitize::clean(source, &html)
}

/// Turns a wiki link into a link, and an embed into a box with a link.
fn convert_wiki_link<'a>(arena: &'a Arena<'a>, node: Node<'a>) {
    let mut ast = node.data_mut();
    let NodeValue::WikiLink(link) = &ast.value else {
        return;
    };
    let allows_box = |parent: Node<'a>| {
        let is_title = |outer: Node<'a>| node_matches!(outer, NodeValue::CalloutTitle);
        node_matches!(parent, NodeValue::Paragraph | NodeValue::TableCell)
            && !parent.parent().is_some_and(is_title)
    };
    if link.embed && node.parent().is_some_and(allows_box) {
        let raw = |html: String| -> Node<'a> { arena.alloc(NodeValue::Raw(html).into()) };
        node.insert_before(raw("<div class=\"embed\">".to_owned()));
        node.insert_after(raw(sanitize::embed_element(&link.url) + "</div>"));
    }
    if let Some(child) = node.first_child()
        && let NodeValue::Text(label) = &mut child.data_mut().value
        && *label == link.url
    {
        *label = default_label(&link.url).into();
    }
    let url = sanitize::wiki_url(&link.url);
    ast.value = NodeValue::Link(Box::new(NodeLink::new(url, "")));
}

/// Returns `Pot › Lid` for the target `Pot#Lid`, and `Lid` for `#Lid`.
fn default_label(target: &str) -> String {
    match target.split_once('#') {
        None | Some((_, "")) => target.to_owned(),
        Some(("", heading)) => heading.to_owned(),
        Some((name, heading)) => format!("{name} › {heading}"),
    }
}

/// Flattens content that is nested too deeply, and converts wiki links.
fn prepare<'a>(arena: &'a Arena<'a>, root: Node<'a>) {
    let mut stack = vec![(root, 0)];
    while let Some((node, depth)) = stack.pop() {
        convert_embed(node);
        convert_wiki_link(arena, node);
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
