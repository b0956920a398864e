//! Draws the neighbourhood of a document as SVG.
//!
//! The document is at the centre, with one ellipse for each distance. An ellipse has a node on each
//! side of every row, and a label is cut to the room beside its node. Unlike a force layout, this
//! needs no iteration, and one new link moves the other nodes only a little.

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
    /// As in `library.css`.
    font_size: f64,
}

/// Beside a document.
pub(crate) const SMALL: Style = Style {
    width: 272,
    row_height: 28,
    radii: [30.0, 30.0],
    font_size: 10.5,
};

/// On a page of its own.
pub(crate) const LARGE: Style = Style {
    width: 1080,
    row_height: 42,
    radii: [150.0, 350.0],
    font_size: 13.0,
};

/// Small graphs are spread over this many rows.
const ROWS_MIN: usize = 5;

const LABEL_OFFSET: i32 = 10;

/// The greatest width of a label.
const LABEL_WIDTH_MAX: i32 = 220;

#[derive(Template)]
#[template(path = "graph.html")]
struct Drawing<'a> {
    width: i32,
    top: i32,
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
        // The row below the centre is kept for its label.
        let ellipse = ellipse.map(|(x, y)| (x, y + i32::from(y > 0) * style.row_height));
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
            label: label(path, label_room((x, y), &points, style)),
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
        top: -height / 2,
        height: height + style.row_height,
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

/// The ems from a node's label to the edge of the drawing, or to the next node on its line.
fn label_room((x, y): Point, points: &HashMap<&DocPath, Point>, style: &Style) -> f64 {
    let is_in_the_way = |other: &&Point| {
        other.0 * x > x * x && f64::from((other.1 - y).abs()) < 1.5 * style.font_size
    };
    let obstacles = points.values().filter(is_in_the_way);
    let end = obstacles.map(|other| other.0.abs() - LABEL_OFFSET).min();
    let width = match x {
        0 => LABEL_WIDTH_MAX,
        _ => end.unwrap_or(style.width / 2 - 2) - x.abs() - LABEL_OFFSET,
    };
    f64::from(width.min(LABEL_WIDTH_MAX)) / style.font_size
}

/// Returns the file name, or the folder's for a `README.md` or `index.md`, cut to `room` ems.
fn label(path: &DocPath, room: f64) -> String {
    let mut name = match (stem(path.name()), path.segments().rev().nth(1)) {
        ("README" | "index", Some(folder)) => format!("{folder}/"),
        (name, _) => name.to_owned(),
    };
    let mut width: f64 = name.chars().map(em_width).sum();
    if width > room {
        while width + em_width('…') > room
            && let Some(last) = name.pop()
        {
            width -= em_width(last);
        }
        name.push('…');
    }
    name
}

/// A character's width in a wide font such as Verdana. The reader's font is unknown.
fn em_width(character: char) -> f64 {
    match character {
        ' ' | '\'' | ',' | '.' | '/' | 'I' | 'f' | 'i' | 'j' | 'l' => 0.33,
        '(' | ')' | '-' | 'r' | 't' => 0.42,
        '%' | '@' | 'M' | 'W' | 'm' | 'w' | '…' | '\u{2e80}'..='\u{ffff}' => 1.0,
        '\u{1100}'.. => 1.3,
        '0'..='9' | 'a'..='z' => 0.64,
        _ => 0.78,
    }
}
