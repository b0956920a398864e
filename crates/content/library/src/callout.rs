//! Writes callouts, such as `> [!tip]- Title`, as HTML. One that folds is a `<details>` element.

use std::fmt::{self, Write};

use comrak::html::{ChildRendering, Context, format_node_default, render_block_id};
use comrak::nodes::{CalloutFold, NodeCallout, NodeValue};
use comrak::{Node, node_matches};

/// Formats callouts and their titles, and leaves other nodes to comrak.
pub(crate) fn format_node<T>(
    context: &mut Context<T>,
    node: Node<'_>,
    entering: bool,
) -> Result<ChildRendering, fmt::Error> {
    match &node.data().value {
        NodeValue::Callout(callout) if entering => open(context, node, callout)?,
        NodeValue::Callout(callout) => writeln!(context, "</{}>", elements(callout).0)?,
        // `open` has started the title's element.
        NodeValue::CalloutTitle if entering => {}
        NodeValue::CalloutTitle => {
            if let Some(parent) = node.parent()
                && let NodeValue::Callout(callout) = &parent.data().value
            {
                writeln!(context, "</{}>", elements(callout).1)?;
            }
        }
        _ => return format_node_default(context, node, entering),
    }
    Ok(ChildRendering::HTML)
}

fn open<T>(context: &mut Context<T>, node: Node<'_>, callout: &NodeCallout) -> fmt::Result {
    let (outer, title) = elements(callout);
    let tone = tone(&callout.callout_type);
    write!(
        context,
        "<{outer} class=\"markdown-alert markdown-alert-{tone}\""
    )?;
    if callout.fold == CalloutFold::Expanded {
        context.write_str(" open")?;
    }
    render_block_id(context, node)?;
    write!(context, "><{title} class=\"markdown-alert-title\">")?;
    let is_title = |child: Node<'_>| node_matches!(child, NodeValue::CalloutTitle);
    if !node.first_child().is_some_and(is_title) {
        context.escape(&callout.default_title())?;
        writeln!(context, "</{title}>")?;
    }
    Ok(())
}

/// The elements of the callout and of its title.
fn elements(callout: &NodeCallout) -> (&'static str, &'static str) {
    if callout.fold == CalloutFold::None {
        ("div", "p")
    } else {
        ("details", "summary")
    }
}

/// Which of GitHub's five colours a type of callout has.
fn tone(callout_type: &str) -> &'static str {
    match callout_type {
        "tip" | "hint" | "success" | "check" | "done" => "tip",
        "important" | "example" => "important",
        "warning" | "attention" | "question" | "help" | "faq" => "warning",
        "caution" | "danger" | "error" | "failure" | "fail" | "missing" | "bug" => "caution",
        _ => "note",
    }
}
