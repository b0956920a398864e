//! Draws the neighbourhood of a document as SVG.
//!
//! The document is at the centre, with one ellipse for each distance. An ellipse has a node on each
//! side of every row, so labels never overlap. Unlike a force layout, this needs no iteration, and
//! one new link moves the other nodes only a little.

use std::collections::HashMap;

use askama::Template;
use views::Graph;
use wire::DocPath;

use crate::html;
use crate::visit::{Visit, stem};

type Point = (i32, i32);

/// The dimensions of a drawing, in its own units.
pub(crate) struct Style {
    width: i32,
    row_height: i32,
    /// The horizontal radius of each ellipse.
    radii: [f64; 2],
    label_chars: usize,
}

/// Beside a document.
pub(crate) const SMALL: Style = Style {
    width: 272,
    row_height: 28,
    radii: [42.0, 42.0],
    label_chars: 14,
};

/// On a page of its own.
pub(crate) const LARGE: Style = Style {
    width: 1080,
    row_height: 42,
    radii: [150.0, 350.0],
    label_chars: 22,
};

/// Small graphs are spread over this many rows.
const ROWS_MIN: usize = 5;

const LABEL_OFFSET: i32 = 10;

#[derive(Template)]
#[template(path = "graph.html")]
struct Drawing<'a> {
    width: i32,
    height: i32,
    nodes: Vec<Node<'a>>,
    edges: Vec<Edge>,
}

struct Node<'a> {
    path: &'a DocPath,
    href: String,
    ring: u8,
    at: Point,
    label: String,
    label_at: Point,
    anchor: &'static str,
    /// Where its edges lead. They are highlighted with the node.
    neighbours: Vec<Point>,
}

struct Edge {
    from: Point,
    to: Point,
    /// True if one end is the centre.
    is_direct: bool,
}

pub(crate) fn draw(visit: &Visit<'_>, graph: &Graph, style: &Style) -> String {
    let ring = |distance| {
        let nodes = graph.nodes.iter().filter(move |(_, it)| **it == distance);
        Vec::from_iter(nodes.map(|(path, _)| path))
    };
    let (inner, mut outer) = (ring(1), ring(2));
    // An outer node is placed near its first inner neighbour.
    outer.sort_by_cached_key(|path| {
        let has_edge =
            |from: &DocPath, to: &DocPath| graph.edges.contains(&(from.clone(), to.clone()));
        let is_neighbour = |other: &&DocPath| has_edge(path, other) || has_edge(other, path);
        inner.iter().position(is_neighbour)
    });
    let rows = inner.len().max(outer.len()).div_ceil(2).max(ROWS_MIN);
    let height = (rows as i32 + 1) * style.row_height;
    let inner_rows = inner.len().div_ceil(2).max(rows * 2 / 3);

    let mut points = HashMap::<&DocPath, Point>::new();
    let mut place = |paths: Vec<_>, radius, rows: usize| {
        let height = f64::from(rows as i32 * style.row_height);
        let ellipse = ellipse(paths.len(), radius, height);
        points.extend(paths.into_iter().zip(ellipse));
    };
    let inner_rows = if outer.is_empty() { rows } else { inner_rows };
    place(inner, style.radii[0], inner_rows);
    place(outer, style.radii[1], rows);

    let point = |path: &DocPath| points.get(path).copied().unwrap_or((0, 0));
    let nodes = graph.nodes.iter().map(|(path, &ring)| {
        let (x, y) = point(path);
        let (label_at, anchor) = match x.signum() {
            0 => ((x, y + 2 * LABEL_OFFSET), "middle"),
            1 => ((x + LABEL_OFFSET, y), "start"),
            _ => ((x - LABEL_OFFSET, y), "end"),
        };
        let edges = graph.edges.iter();
        let ends = edges.flat_map(|(from, to)| [(from, to), (to, from)]);
        let neighbours = ends.filter(|(near, _)| *near == path);
        Node {
            neighbours: neighbours.map(|(_, far)| point(far)).collect(),
            path,
            href: visit.href(path.as_str()),
            ring,
            at: (x, y),
            label: label(path, style.label_chars),
            label_at,
            anchor,
        }
    });
    let edges = graph.edges.iter().map(|(from, to)| Edge {
        from: point(from),
        to: point(to),
        is_direct: [from, to].contains(&visit.path()),
    });
    html(&Drawing {
        width: style.width,
        height,
        nodes: nodes.collect(),
        edges: edges.collect(),
    })
}

/// Returns `count` points, down the right side and then up the left.
fn ellipse(count: usize, radius: f64, height: f64) -> impl Iterator<Item = Point> {
    let side = move |count: usize, sign: f64| {
        (0..count).map(move |row| {
            let y = (2 * row + 1) as f64 / count as f64 - 1.0;
            // The poles are cut off, so that the two sides stay apart.
            let x = (1.0 - 0.8 * y * y).sqrt();
            ((sign * x * radius) as i32, (sign * y * height / 2.0) as i32)
        })
    };
    side(count.div_ceil(2), 1.0).chain(side(count / 2, -1.0))
}

/// Returns the file name, or the folder's for a `README.md` or `index.md`.
fn label(path: &DocPath, chars_max: usize) -> String {
    let name = match (stem(path.name()), path.segments().rev().nth(1)) {
        ("README" | "index", Some(folder)) => format!("{folder}/"),
        (name, _) => name.to_owned(),
    };
    match name.chars().count() > chars_max {
        true => name.chars().take(chars_max - 1).chain(['…']).collect(),
        false => name,
    }
}
