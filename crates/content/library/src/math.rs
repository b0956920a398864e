//! Converts LaTeX formulas to MathML. One that is invalid or beyond a limit is shown as its source.
//!
//! `pulldown-latex` recurses once per nested command and panics on some invalid input. The formulas
//! of a document are therefore converted together, on a thread with a large stack.

use std::collections::HashMap;
use std::fmt::{self, Write};
use std::io::Cursor;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread;

use comrak::Node;
use comrak::html::Context;
use comrak::nodes::NodeValue;
use pulldown_latex::config::DisplayMode;
use pulldown_latex::event::{Content, Dimension, DimensionUnit};
use pulldown_latex::{Event, Parser, RenderConfig, Storage, write_mathml};

use crate::html_cost;
use crate::limits::{FORMULA_BYTES_MAX, MATHML_BYTES_MAX};

/// Enough for [`FORMULA_BYTES_MAX`] of nested commands in a debug build. Unused pages cost nothing.
const STACK_BYTES: usize = 256 << 20;

/// A byte of LaTeX counts as at least this many of MathML, so that failures use up the limit too.
const SOURCE_WEIGHT: usize = 16;

/// An array repeats its columns in each row, so its MathML can grow quadratically.
const OUTPUT_BYTES_MAX: usize = 128 << 10;

/// Common commands that the parser lacks. It substitutes an argument with its braces.
const PRELUDE: &str = concat!(
    r"\def\label#1{}\def\mbox{\text}\def\nonumber{}\def\notag{}",
    r"\def\tag#1{\qquad(\text#1)}\def\mod{\quad{\bmod}\;}\def\space{\;}",
    r"\def\newline{\\}\def\boxed#1{{\color{snow}#1}}",
);

/// The colour by which [`PRELUDE`] marks a box. The sanitiser removes all other colours.
const BOXED_STYLE: &str = " style=\"color: rgb(255 250 250)\"";

/// The parser allocates a macro's expansion before it checks the size.
const DEFINITIONS: [&str; 6] = [
    "def",
    "futurelet",
    "let",
    "newcommand",
    "providecommand",
    "renewcommand",
];

const ELEMENTS: &str = "math mfrac mi mn mo mover mroot mrow mspace msqrt msub msubsup msup mtable \
    mtd mtext mtr munder munderover";

const ATTRIBUTES: &str = "depth display displaystyle height largeop linethickness mathvariant \
    maxsize minsize movablelimits scriptlevel stretchy symmetric width";

const CLASSES: &str = "boxed cell-left cell-right menv-alignlike menv-border-only \
    menv-cells-left menv-cells-right menv-hdashline menv-hline \
    menv-left-dashed menv-left-solid menv-right-dashed menv-right-solid mop-negated small";

pub(crate) struct Formula {
    /// The address of its node.
    id: usize,
    latex: String,
    is_display: bool,
}

/// The MathML of a document's valid formulas, by id.
#[derive(Default)]
pub(crate) struct Formulas(HashMap<usize, String>);

impl Formulas {
    pub(crate) fn convert(root: Node<'_>) -> Self {
        let formulas = Vec::from_iter(root.descendants().filter_map(Formula::of));
        if formulas.is_empty() {
            return Self::default();
        }
        let builder = thread::Builder::new().name("math".to_owned());
        let builder = builder.stack_size(STACK_BYTES);
        let spawned = builder.spawn(|| Self::convert_within_limit(formulas));
        let converted = spawned.ok().and_then(|thread| thread.join().ok());
        converted.unwrap_or_default()
    }

    fn convert_within_limit(formulas: Vec<Formula>) -> Self {
        let mut converted = HashMap::new();
        let mut buffer = vec![0; OUTPUT_BYTES_MAX];
        let mut spent = 0;
        for formula in formulas.into_iter().filter(Formula::is_allowed) {
            let mut output = Cursor::new(&mut buffer[..]);
            let written = catch_unwind(AssertUnwindSafe(|| formula.write_mathml(&mut output)));
            let len = output.position() as usize;
            spent += len.max(SOURCE_WEIGHT * formula.latex.len());
            if spent > MATHML_BYTES_MAX {
                break;
            }
            let mathml = String::from_utf8_lossy(&buffer[..len]);
            if matches!(written, Ok(Some(()))) && !html_cost::is_excessive(&mathml) {
                let mathml = mathml.replace(BOXED_STYLE, " class=\"boxed\"");
                converted.insert(formula.id, mathml);
            }
        }
        Self(converted)
    }
}

impl Formula {
    /// Returns the formula, if `node` is one.
    pub(crate) fn of(node: Node<'_>) -> Option<Self> {
        let (latex, is_display) = match &node.data().value {
            NodeValue::Math(math) => (math.literal.clone(), math.display_math),
            NodeValue::MathBlock(math) => (math.literal.clone(), true),
            NodeValue::CodeBlock(code) if code.info == "math" => (code.literal.clone(), true),
            _ => return None,
        };
        Some(Self {
            id: std::ptr::from_ref(node).addr(),
            latex,
            is_display,
        })
    }

    /// Writes the MathML from `formulas`, or else the source.
    pub(crate) fn format<T>(&self, context: &mut Context<T>, formulas: &Formulas) -> fmt::Result {
        if let Some(mathml) = formulas.0.get(&self.id) {
            return context.write_str(mathml);
        }
        let dollars = if self.is_display { "$$" } else { "$" };
        context.write_str("<span class=\"latex\"><code>")?;
        context.escape(&format!("{dollars}{}{dollars}", self.latex))?;
        context.write_str("</code></span>")
    }

    fn is_allowed(&self) -> bool {
        let is_definition = |command: &str| {
            let mut words = command.split(|letter: char| !letter.is_ascii_alphabetic());
            words.next().is_some_and(|name| DEFINITIONS.contains(&name))
        };
        self.latex.len() <= FORMULA_BYTES_MAX && !self.latex.split('\\').skip(1).any(is_definition)
    }

    fn write_mathml(&self, output: &mut Cursor<&mut [u8]>) -> Option<()> {
        let storage = Storage::new();
        let mut latex = without_infix_commands(&self.latex).replace("{eqnarray", "{align");
        // The parser breaks lines only within an environment.
        if latex.contains(r"\\") && !latex.contains(r"\begin") {
            latex = format!("\\begin{{gathered}}{latex}\n\\end{{gathered}}");
        }
        latex.insert_str(0, PRELUDE);
        let events = Parser::new(&latex, &storage).map(|event| repaired(event.ok()?));
        let events: Vec<_> = events.collect::<Option<_>>()?;
        let mut config = RenderConfig::default();
        if self.is_display {
            config.display_mode = DisplayMode::Block;
        }
        write_mathml(output, events.into_iter().map(Ok::<_, fmt::Error>), config).ok()
    }
}

/// Rewrites `{a \over b}`, which the parser lacks, as `{\frac{a }{ b}}`. Likewise for `\choose`
/// and `\atop`. A command outside braces is left as it is.
fn without_infix_commands(latex: &str) -> String {
    let mut output = String::new();
    // For each open group: its offset in `output`, and whether it needs a second closing brace.
    let mut groups = Vec::new();
    let mut rest = latex;
    while !rest.is_empty() {
        let (token, after) = split_token(rest);
        rest = after;
        let prefix = match token {
            r"\atop" => Some(r"\genfrac{}{}{0pt}{}{"),
            r"\choose" => Some(r"\binom{"),
            r"\over" => Some(r"\frac{"),
            _ => None,
        };
        if let Some(prefix) = prefix
            && let Some((start, is_split @ false)) = groups.last_mut()
        {
            output.insert_str(*start, prefix);
            output.push_str("}{");
            *is_split = true;
            continue;
        }
        output.push_str(token);
        if token == "{" {
            groups.push((output.len(), false));
        } else if token == "}" && groups.pop().is_some_and(|(_, is_split)| is_split) {
            output.push('}');
        }
    }
    output
}

/// Splits off a command such as `\over` or `\{`, or else one character.
fn split_token(latex: &str) -> (&str, &str) {
    let name = latex.strip_prefix('\\').unwrap_or(latex);
    let mut len = name.chars().next().map_or(0, char::len_utf8);
    if latex.starts_with('\\') {
        len = 1 + len.max(name.bytes().take_while(u8::is_ascii_alphabetic).count());
    }
    latex.split_at(len)
}

/// Replaces or rejects the events for which the library would write broken markup.
fn repaired(event: Event<'_>) -> Option<Event<'_>> {
    let em = |value| Some(Dimension::new(value, DimensionUnit::Em));
    Some(match event {
        Event::Content(Content::Function(name)) if name.contains('<') => return None,
        Event::Content(Content::Text("&nbsp;")) => Event::Space {
            width: em(0.33),
            height: None,
            depth: None,
        },
        Event::Space {
            width: None,
            height,
            depth,
        } => Event::Space {
            width: em(0.0),
            height,
            depth,
        },
        event => event,
    })
}

/// Lets the sanitiser keep the MathML that formulas become.
pub(crate) fn allow(builder: &mut ammonia::Builder<'static>) {
    builder.add_allowed_classes("span", ["latex"]);
    for element in ELEMENTS.split(' ') {
        builder
            .add_tags([element])
            .add_tag_attributes(element, ATTRIBUTES.split(' '))
            .add_allowed_classes(element, CLASSES.split(' '));
    }
}
