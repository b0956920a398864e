//! Writes a parsed document as HTML, with formulas, highlighted code and callouts.

use std::fmt::{self, Write};

use comrak::html::{ChildRendering, Context, format_document_with_formatter, render_block_id};
use comrak::nodes::NodeValue;
use comrak::options::Plugins;
use comrak::{Node, Options};

use crate::callout;
use crate::highlight::{self, Highlighter};
use crate::math::{Formula, Formulas};

struct State<'a> {
    formulas: &'a Formulas,
    highlighter: Highlighter,
}

/// Returns HTML that is not sanitised yet.
pub(crate) fn format(root: Node<'_>, options: &Options<'_>) -> String {
    let mut html = String::new();
    let plugins = Plugins::default();
    let state = State {
        formulas: &Formulas::convert(root),
        highlighter: Highlighter::default(),
    };
    // Writing to a string cannot fail.
    let _ = format_document_with_formatter(root, options, &mut html, &plugins, format_node, state);
    html
}

fn format_node(
    context: &mut Context<State<'_>>,
    node: Node<'_>,
    entering: bool,
) -> Result<ChildRendering, fmt::Error> {
    let value = &node.data().value;
    if entering && let Some(formula) = Formula::of(node) {
        let formulas = context.user.formulas;
        if value.block() {
            context.write_str("<p")?;
            render_block_id(context, node)?;
            context.write_str(">")?;
        }
        formula.format(context, formulas)?;
        if value.block() {
            context.write_str("</p>\n")?;
        }
    } else if entering
        && let NodeValue::CodeBlock(block) = value
        && let Some(tokens) = context.user.highlighter.tokens(block)
    {
        context.write_str("<pre")?;
        render_block_id(context, node)?;
        context.write_str("><code>")?;
        highlight::format(context, &tokens)?;
        context.write_str("</code></pre>\n")?;
    } else {
        return callout::format_node(context, node, entering);
    }
    Ok(ChildRendering::HTML)
}
