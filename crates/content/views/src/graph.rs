//! The documents within a few links of one document, following links in both directions.
//!
//! A [`LiveGraph`] remembers the neighbours of each node. An update discards only those that it
//! can affect, and the next refresh walks the graph again, querying the index only for these.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use wire::DocPath;

use crate::index::{CanRead, IndexUpdate, LinkIndex};
use crate::link::{Link, Links};

/// A link from the first document to the second.
pub type Edge = (DocPath, DocPath);

/// The bounds of a [`Graph`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GraphLimits {
    /// The number of links between the root and the furthest node.
    pub depth: u8,
    /// The number of nodes. Those nearest to the root are kept.
    pub nodes_max: usize,
    /// The number of edges. Those that lead to a node from a nearer one are kept first.
    pub edges_max: usize,
}

impl Default for GraphLimits {
    fn default() -> Self {
        Self {
            depth: 1,
            nodes_max: 1000,
            edges_max: 10_000,
        }
    }
}

/// The neighbourhood of a document. It is empty if that document is missing or unreadable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Graph {
    /// The documents, with their distance from the root.
    pub nodes: BTreeMap<DocPath, u8>,
    /// The links between them.
    pub edges: BTreeSet<Edge>,
    /// True if readable nodes or edges were omitted at a limit.
    pub is_truncated: bool,
}

impl Graph {
    /// Computes the neighbourhood of `root`, as if the unreadable documents did not exist.
    pub fn around(
        root: &DocPath,
        limits: GraphLimits,
        index: &LinkIndex,
        can_read: CanRead<'_>,
    ) -> Self {
        let mut live = LiveGraph::new(root.clone(), limits);
        live.walk(index, can_read)
    }

    /// Returns the changes that turn this graph into `new`.
    pub fn diff(&self, new: &Self) -> GraphDiff {
        let nodes = new.nodes.iter().map(|(path, depth)| (path.clone(), *depth));
        let (moved_nodes, added_nodes) = nodes
            .filter(|(path, depth)| self.nodes.get(path) != Some(depth))
            .partition(|(path, _)| self.nodes.contains_key(path));
        let removed = self.nodes.keys().filter(|it| !new.nodes.contains_key(*it));
        GraphDiff {
            added_nodes,
            moved_nodes,
            removed_nodes: removed.cloned().collect(),
            added_edges: new.edges.difference(&self.edges).cloned().collect(),
            removed_edges: self.edges.difference(&new.edges).cloned().collect(),
            is_truncated: (self.is_truncated != new.is_truncated).then_some(new.is_truncated),
        }
    }
}

/// The difference between two graphs. Each list is sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GraphDiff {
    /// The nodes that entered, with their distance from the root.
    pub added_nodes: Vec<(DocPath, u8)>,
    /// The nodes whose distance changed, with the new distance.
    pub moved_nodes: Vec<(DocPath, u8)>,
    /// The nodes that left.
    pub removed_nodes: Vec<DocPath>,
    /// The edges that entered.
    pub added_edges: Vec<Edge>,
    /// The edges that left.
    pub removed_edges: Vec<Edge>,
    /// The new value of [`Graph::is_truncated`], if it changed.
    pub is_truncated: Option<bool>,
}

impl GraphDiff {
    /// Returns true if the graphs are equal.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A [`Graph`] that follows a [`LinkIndex`].
///
/// Pass every update of the index to [`handle_update`](Self::handle_update), and call
/// [`refresh`](Self::refresh) after each batch of them.
#[derive(Debug)]
pub struct LiveGraph {
    root: DocPath,
    limits: GraphLimits,
    graph: Graph,
    /// The nodes whose neighbours are still valid.
    expansions: HashMap<DocPath, Expansion>,
    is_stale: bool,
}

#[derive(Debug)]
struct Expansion {
    /// The links in the node.
    links: Links,
    /// The links that can lead to the node.
    inbound: Vec<Link>,
    outgoing: Vec<DocPath>,
    /// Not computed for a node at the depth limit.
    backlinks: Option<Vec<DocPath>>,
}

impl LiveGraph {
    /// Creates a graph that is empty until its first refresh.
    pub fn new(root: DocPath, limits: GraphLimits) -> Self {
        Self {
            root,
            limits,
            graph: Graph::default(),
            expansions: HashMap::new(),
            is_stale: true,
        }
    }

    /// Marks the nodes that `update` can affect.
    pub fn handle_update(&mut self, update: &IndexUpdate) {
        if update.is_empty() {
            return;
        }
        let count = self.expansions.len();
        self.expansions.retain(|path, node| {
            let is_changed =
                |link| update.edited.contains(link) || update.redirected.contains(link);
            *path != update.path
                && !node.inbound.iter().any(is_changed)
                && !update
                    .redirected
                    .iter()
                    .any(|key| !node.links.with_key(key).is_empty())
        });
        self.is_stale |= self.expansions.len() < count || update.path == self.root;
    }

    /// Marks all nodes. Call it after missing updates, and when the caller's permissions change.
    pub fn handle_gap(&mut self) {
        self.expansions.clear();
        self.is_stale = true;
    }

    /// Expands the marked nodes again, and returns what changed since the last refresh.
    pub fn refresh(&mut self, index: &LinkIndex, can_read: CanRead<'_>) -> GraphDiff {
        if !std::mem::take(&mut self.is_stale) {
            return GraphDiff::default();
        }
        let graph = self.walk(index, can_read);
        self.expansions.retain(|it, _| graph.nodes.contains_key(it));
        std::mem::replace(&mut self.graph, graph).diff(&self.graph)
    }

    /// Returns the graph as of the last refresh.
    pub const fn graph(&self) -> &Graph {
        &self.graph
    }

    /// Returns true if the next refresh may change the graph.
    pub const fn is_stale(&self) -> bool {
        self.is_stale
    }

    fn walk(&mut self, index: &LinkIndex, can_read: CanRead<'_>) -> Graph {
        let (mut graph, limits) = (Graph::default(), self.limits);
        if !index.is_visible(&self.root, can_read) {
            return graph;
        }
        graph.nodes.insert(self.root.clone(), 0);
        let mut queue = VecDeque::from([(self.root.clone(), 0)]);
        // The edges by which nodes were reached come first, so truncation keeps them connected.
        let mut edges = Vec::new();
        while let Some((path, depth)) = queue.pop_front() {
            let node = self.expansions.entry(path.clone());
            let node = node.or_insert_with(|| Expansion::new(&path, index, can_read));
            if depth == limits.depth || graph.is_truncated {
                continue;
            }
            let backlinks = node
                .backlinks
                .get_or_insert_with(|| index.first_backlinks(&path, limits.nodes_max, can_read));
            let outgoing = node.outgoing.iter().map(|to| (to, (&path, to)));
            for (next, (from, to)) in outgoing.chain(backlinks.iter().map(|it| (it, (it, &path)))) {
                if graph.nodes.contains_key(next) {
                    continue;
                }
                if graph.nodes.len() >= limits.nodes_max {
                    graph.is_truncated = true;
                    break;
                }
                graph.nodes.insert(next.clone(), depth + 1);
                queue.push_back((next.clone(), depth + 1));
                edges.push((from.clone(), to.clone()));
            }
        }
        let others = graph.nodes.keys().flat_map(|from| {
            let targets = self.expansions[from].outgoing.iter();
            let targets = targets.filter(|to| graph.nodes.contains_key(*to));
            targets.map(move |to| (from.clone(), to.clone()))
        });
        for edge in edges.into_iter().chain(others) {
            if graph.edges.len() >= limits.edges_max && !graph.edges.contains(&edge) {
                graph.is_truncated = true;
                break;
            }
            graph.edges.insert(edge);
        }
        graph
    }
}

impl Expansion {
    fn new(path: &DocPath, index: &LinkIndex, can_read: CanRead<'_>) -> Self {
        Self {
            links: index.links(path).cloned().unwrap_or_default(),
            inbound: Link::all_to(path),
            outgoing: index.outgoing(path, can_read),
            backlinks: None,
        }
    }
}
