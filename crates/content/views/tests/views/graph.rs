//! A live graph on a shared index must equal a graph built from only the readable documents.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use views::{Graph, GraphDiff, GraphLimits, LinkIndex, Links, LiveGraph};
use wire::DocPath;

use crate::{path, seeded};

const PATHS: &[&str] = &[
    "/a.md",
    "/b.md",
    "/x.md",
    "/x/a.md",
    "/x/A.md",
    "/x/index.md",
    "/x/README.md",
    "/x/y/a.md",
    "/x/y/b.md",
    "/y/b.md",
    "/y/c.md",
    "/\u{e9}.md",
    "/e\u{301}.md",
];

const LINKS: &[&str] = &[
    "[[a]]",
    "[[B]]",
    "[[c]]",
    "[[y/b]]",
    "[[../a]]",
    "[[index]]",
    "[t](a.md)",
    "[t](../b)",
    "[t](/x/)",
    "[t](/y/c.md)",
    "[t](/\u{e9}.md)",
    "[t](/e\u{301})",
];

/// A document and its new text, or `None` to archive it.
type Write = (DocPath, Option<String>);

fn writes() -> impl Strategy<Value = Vec<Write>> {
    let text = vec(select(LINKS), 0..4).prop_map(|links| links.join(" "));
    let write = (
        select(PATHS).prop_map(path),
        proptest::option::weighted(0.8, text),
    );
    vec(write, 1..4)
}

fn limits() -> impl Strategy<Value = GraphLimits> {
    (0..4_u8, 1..14_usize, 0..30_usize).prop_map(|(depth, nodes_max, edges_max)| GraphLimits {
        depth,
        nodes_max,
        edges_max,
    })
}

/// Computes an unbounded neighbourhood by relaxation, without backlinks.
fn model(root: &DocPath, depth: u8, index: &LinkIndex) -> Graph {
    let mut graph = Graph::default();
    for from in index.paths() {
        let targets = index.outgoing(from, &|_| true).into_iter();
        graph.edges.extend(targets.map(|to| (from.clone(), to)));
    }
    graph
        .nodes
        .extend(index.links(root).map(|_| (root.clone(), 0)));
    for distance in 0..depth {
        for (near, far) in graph.edges.iter().flat_map(|(a, b)| [(a, b), (b, a)]) {
            if graph.nodes.get(near) == Some(&distance) {
                graph.nodes.entry(far.clone()).or_insert(distance + 1);
            }
        }
    }
    let has = |node| graph.nodes.contains_key(node);
    let edges = graph.edges.iter().filter(|(from, to)| has(from) && has(to));
    graph.edges = edges.cloned().collect();
    graph
}

fn apply(graph: &mut Graph, diff: GraphDiff) {
    assert!(
        diff.removed_nodes
            .iter()
            .all(|it| graph.nodes.remove(it).is_some())
    );
    assert!(diff.removed_edges.iter().all(|it| graph.edges.remove(it)));
    for (node, depth) in diff.added_nodes {
        assert_eq!(graph.nodes.insert(node, depth), None);
    }
    for (node, depth) in diff.moved_nodes {
        assert_ne!(graph.nodes.insert(node, depth).unwrap(), depth);
    }
    assert!(
        diff.added_edges
            .into_iter()
            .all(|it| graph.edges.insert(it))
    );
    graph.is_truncated = diff.is_truncated.unwrap_or(graph.is_truncated);
}

proptest! {
    #![proptest_config(seeded(200))]

    #[test]
    fn diffs_add_up_to_the_graph_of_the_readable_documents(
        root in select(PATHS).prop_map(path),
        hidden in vec(select(PATHS), 0..3),
        limits in limits(),
        batches in vec(writes(), 1..25),
    ) {
        let hidden = BTreeSet::from_iter(hidden);
        let can_read = |path: &DocPath| !hidden.contains(path.as_str());
        let (mut index, mut stored) = (LinkIndex::default(), BTreeMap::new());
        let (mut live, mut shown) = (LiveGraph::new(root.clone(), limits), Graph::default());
        for batch in batches {
            for (path, text) in batch {
                let links = text.map(|text| Links::parse(&path, &text));
                live.handle_update(&match links.clone() {
                    Some(links) => index.insert(&path, links),
                    None => index.remove(&path),
                });
                stored.insert(path, links);
            }
            apply(&mut shown, live.refresh(&index, &can_read));

            let mut readable = LinkIndex::default();
            for (path, links) in stored.iter().filter(|(path, _)| can_read(path)) {
                if let Some(links) = links {
                    readable.insert(path, links.clone());
                }
            }
            prop_assert_eq!(&shown, live.graph());
            prop_assert_eq!(&shown, &Graph::around(&root, limits, &readable, &|_| true));
            let whole = model(&root, limits.depth, &readable);
            let fits = whole.nodes.len() <= limits.nodes_max
                && whole.edges.len() <= limits.edges_max;
            if fits {
                prop_assert_eq!(&shown, &whole);
            } else {
                prop_assert!(shown.is_truncated && shown.edges.is_subset(&whole.edges));
                prop_assert_eq!(shown.nodes.len(), whole.nodes.len().min(limits.nodes_max));
                prop_assert!(shown.edges.len() <= limits.edges_max);
            }
        }
    }
}

#[test]
fn an_update_expands_only_the_nodes_that_it_affects() {
    let node = |n: usize| path(&format!("/{n}.md"));
    let links = |n: usize, text: &str| Links::parse(&node(n), text);
    let mut index = LinkIndex::default();
    for n in 0..300 {
        index.insert(&node(n), links(n, &format!("[[{}]]", n + 1)));
    }
    let checks = Cell::new(0);
    let can_read = |_: &DocPath| {
        checks.set(checks.get() + 1);
        true
    };
    let limits = GraphLimits {
        depth: 200,
        ..GraphLimits::default()
    };
    let mut live = LiveGraph::new(node(0), limits);
    live.refresh(&index, &can_read);
    assert!(checks.take() > 200);

    live.handle_update(&index.insert(&node(250), links(250, "[[260]]")));
    live.handle_update(&index.insert(&node(5), links(5, "Other words, and [[6]].")));
    assert!(!live.is_stale());

    live.handle_update(&index.insert(&node(5), links(5, "[[6]] [[4]]")));
    let diff = live.refresh(&index, &can_read);
    assert_eq!(diff.added_edges, [(node(5), node(4))]);
    assert!(checks.get() < 20, "{checks:?}");

    live.handle_gap();
    let diff = live.refresh(&index, &|path| *path != node(2));
    assert_eq!(
        (diff.removed_nodes.len(), live.graph().nodes.len()),
        (199, 2)
    );
}
