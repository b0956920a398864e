//! A rendered document with its outline, backlinks and graph.

use askama::Template;
use documents::{ServiceError, Which};
use views::{Graph, GraphLimits};
use wire::DocPath;

use super::{Content, format_time};
use crate::indexer::Freshness;
use crate::limits::{BACKLINKS_MAX, GRAPH_EDGES_MAX, GRAPH_NODES_MAX};
use crate::markdown::Heading;
use crate::render_cache::Rendered;
use crate::visit::{Anchor, Visit, encode, stem};
use crate::{graph, html};

/// The documents in the graph beside a document.
const SMALL_GRAPH_NODES: usize = 17;

#[derive(Template)]
#[template(path = "document.html")]
struct Document<'a> {
    rendered: &'a Rendered,
    html: String,
    href: &'a str,
    version: u64,
    is_current: bool,
    modified: String,
    tags: Vec<Anchor>,
}

#[derive(Template)]
#[template(path = "rail.html")]
struct Rail<'a> {
    outline: &'a [Heading],
    graph: String,
    backlinks: Vec<Anchor>,
    has_more: bool,
    is_indexing: bool,
}

#[derive(Template)]
#[template(path = "graph_page.html")]
struct GraphPage {
    graph: String,
    count: usize,
    has_more: bool,
    is_indexing: bool,
}

pub(super) fn render(visit: &Visit<'_>, which: Which) -> Result<Content, ServiceError> {
    let fetched = visit.fetch(which)?;
    let rendered = visit.library.renders.render(&fetched);
    let href = visit.href(fetched.path.as_str());
    let tags = rendered.tags.iter().map(|tag| Anchor {
        href: format!("{href}?q={}", encode(tag)),
        text: tag.clone(),
    });
    let body = html(&Document {
        rendered: &rendered,
        html: visit.html(&fetched.path, &rendered.markup),
        href: &href,
        version: fetched.info.version,
        is_current: fetched.info.version == fetched.current && !fetched.archived,
        modified: format_time(fetched.info.modified),
        tags: tags.collect(),
    });
    Ok(Content {
        title: rendered.title.to_string(),
        body,
        rail: rail(visit, &rendered.markup.outline),
        has_tabs: fetched.path == *visit.path(),
        ..Content::default()
    })
}

fn rail(visit: &Visit<'_>, outline: &[Heading]) -> String {
    let mut backlinks = visit.with_catalog(|catalog, can_read| {
        let links = &catalog.links;
        let sources = links.first_backlinks(visit.path(), BACKLINKS_MAX + 1, can_read);
        let anchor = |path: &DocPath| visit.anchor(path.as_str(), stem(catalog.title(path)));
        Vec::from_iter(sources.iter().map(anchor))
    });
    let has_more = backlinks.len() > BACKLINKS_MAX;
    backlinks.truncate(BACKLINKS_MAX);
    let graph = neighbourhood(visit, 1, SMALL_GRAPH_NODES);
    html(&Rail {
        outline,
        graph: match graph.nodes.len() {
            0 | 1 => String::new(),
            _ => graph::draw(visit, &graph, &graph::SMALL),
        },
        backlinks,
        has_more,
        is_indexing: visit.freshness() == Freshness::Building,
    })
}

pub(super) fn graph(visit: &Visit<'_>) -> Result<Content, ServiceError> {
    visit.fetch(Which::Current)?;
    let graph = neighbourhood(visit, 2, GRAPH_NODES_MAX);
    Ok(Content {
        title: format!("Graph of {}", visit.path().name()),
        body: html(&GraphPage {
            graph: graph::draw(visit, &graph, &graph::LARGE),
            count: graph.nodes.len(),
            has_more: graph.is_truncated,
            is_indexing: visit.freshness() == Freshness::Building,
        }),
        is_wide: true,
        has_tabs: true,
        ..Content::default()
    })
}

fn neighbourhood(visit: &Visit<'_>, depth: u8, nodes_max: usize) -> Graph {
    let limits = GraphLimits {
        depth,
        nodes_max,
        edges_max: GRAPH_EDGES_MAX,
    };
    visit.with_catalog(|it, can_read| Graph::around(visit.path(), limits, &it.links, can_read))
}
