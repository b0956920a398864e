//! Measures the cost of parsing HTML, by running the sanitiser's parser without building a tree.
//!
//! The parser takes quadratic time on deep nesting and on many attributes in one tag, and repeats
//! every unclosed formatting element in each later block. Counting tags cannot predict this,
//! because only the parser knows which end tags take effect.

use std::borrow::Cow;
use std::cell::Cell;
use std::rc::Rc;

use html5ever::interface::{ElementFlags, NodeOrText, QuirksMode, TreeSink};
use html5ever::tendril::{StrTendril, TendrilSink};
use html5ever::{Attribute, ParseOpts, QualName, local_name, ns};

use crate::limits::{HTML_DEPTH_MAX, HTML_STEPS_MAX};

/// The limits are checked after this many bytes.
const CHUNK_LEN: usize = 256;

/// The steps for allocating an element or an attribute. Visiting an open element is one step.
const ALLOCATION_STEPS: usize = 100;

/// Returns true if `html` exceeds [`HTML_DEPTH_MAX`] or [`HTML_STEPS_MAX`].
pub(crate) fn is_excessive(html: &str) -> bool {
    let meter = Meter::default();
    let context = QualName::new(None, ns!(html), local_name!("div"));
    let parser = html5ever::parse_fragment(&meter, ParseOpts::default(), context, vec![], false);
    let mut parser = parser.from_utf8();
    // An upper bound for the attributes of the current tag. Each is compared with all earlier ones.
    let mut attributes = 0;
    html.as_bytes().chunks(CHUNK_LEN).any(|chunk| {
        let before = meter.steps.get();
        parser.process(chunk.into());
        if meter.steps.get() == before {
            let is_separator = |it: &&u8| it.is_ascii_whitespace() || b"/\"'".contains(it);
            let added = chunk.iter().filter(is_separator).count();
            attributes += added;
            meter.add(added * attributes);
        } else {
            attributes = 0;
        }
        meter.depth.get() > HTML_DEPTH_MAX || meter.steps.get() > HTML_STEPS_MAX
    })
}

#[derive(Default)]
struct Meter {
    steps: Cell<usize>,
    /// The greatest depth so far.
    depth: Cell<usize>,
}

impl Meter {
    fn add(&self, steps: usize) {
        self.steps.set(self.steps.get() + steps);
    }
}

struct Node {
    name: QualName,
    depth: Cell<usize>,
    is_integration_point: bool,
}

impl Node {
    fn unnamed() -> Rc<Self> {
        Rc::new(Self {
            name: QualName::new(None, ns!(), local_name!("")),
            depth: Cell::new(0),
            is_integration_point: false,
        })
    }
}

type Child = NodeOrText<Rc<Node>>;

impl TreeSink for &Meter {
    type Handle = Rc<Node>;
    type Output = ();
    type ElemName<'a>
        = &'a QualName
    where
        Self: 'a;

    fn create_element(&self, name: QualName, attrs: Vec<Attribute>, of: ElementFlags) -> Rc<Node> {
        let bytes: usize = attrs.iter().map(|it| it.value.len()).sum();
        self.add(ALLOCATION_STEPS * (1 + attrs.len()) + bytes);
        Rc::new(Node {
            name,
            depth: Cell::new(0),
            is_integration_point: of.mathml_annotation_xml_integration_point,
        })
    }

    fn append(&self, parent: &Rc<Node>, child: Child) {
        self.add(1);
        if let NodeOrText::AppendNode(child) = child {
            child.depth.set(parent.depth.get() + 1);
            self.depth.set(self.depth.get().max(child.depth.get()));
        }
    }

    fn append_based_on_parent_node(&self, table: &Rc<Node>, _: &Rc<Node>, child: Child) {
        self.append(table, child);
    }

    fn append_before_sibling(&self, sibling: &Rc<Node>, child: Child) {
        self.append(sibling, child);
    }

    fn add_attrs_if_missing(&self, _: &Rc<Node>, _: Vec<Attribute>) {
        // Each `<html>` tag is merged with all earlier ones.
        self.add(HTML_STEPS_MAX / 16);
    }

    fn elem_name<'a>(&'a self, node: &'a Rc<Node>) -> &'a QualName {
        self.add(1);
        &node.name
    }

    fn same_node(&self, one: &Rc<Node>, other: &Rc<Node>) -> bool {
        self.add(1);
        Rc::ptr_eq(one, other)
    }

    fn is_mathml_annotation_xml_integration_point(&self, node: &Rc<Node>) -> bool {
        node.is_integration_point
    }

    fn get_template_contents(&self, template: &Rc<Node>) -> Rc<Node> {
        template.clone()
    }

    fn get_document(&self) -> Rc<Node> {
        Node::unnamed()
    }

    fn create_comment(&self, _: StrTendril) -> Rc<Node> {
        Node::unnamed()
    }

    fn create_pi(&self, _: StrTendril, _: StrTendril) -> Rc<Node> {
        Node::unnamed()
    }

    fn append_doctype_to_document(&self, _: StrTendril, _: StrTendril, _: StrTendril) {}
    fn finish(self) {}
    fn parse_error(&self, _: Cow<'static, str>) {}
    fn remove_from_parent(&self, _: &Rc<Node>) {}
    fn reparent_children(&self, _: &Rc<Node>, _: &Rc<Node>) {}
    fn set_quirks_mode(&self, _: QuirksMode) {}
}
