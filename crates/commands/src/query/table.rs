//! Query results as text: an aligned table for terminals, tab-separated lines for pipes.

use client::http::Record;
use console::{Alignment, measure_text_width, pad_str, style};

use super::super::output::printable;

/// Columns are not shrunk below this width.
const WIDTH_MIN: usize = 6;

/// A header line and the rows, with control characters escaped.
pub(super) struct Table(Vec<Vec<String>>);

impl Table {
    pub(super) fn new(columns: &[String], rows: &[Record]) -> Self {
        let header = columns.iter().map(|name| printable(name)).collect();
        let rows = rows
            .iter()
            .map(|row| columns.iter().map(|name| cell(row, name)).collect());
        Self(std::iter::once(header).chain(rows).collect())
    }

    pub(super) fn tab_separated(&self) -> String {
        self.0.iter().map(|line| line.join("\t") + "\n").collect()
    }

    /// Aligns the columns, and shortens the widest ones to fit `width`.
    pub(super) fn aligned(&self, width: usize) -> Vec<String> {
        let mut widths = vec![0; self.0[0].len()];
        for line in &self.0 {
            for (widest, cell) in widths.iter_mut().zip(line) {
                *widest = measure_text_width(cell).clamp(*widest, width);
            }
        }
        while widths.iter().map(|it| it + 2).sum::<usize>() > width.saturating_add(2)
            && let Some(widest) = widths.iter_mut().max().filter(|it| **it > WIDTH_MIN)
        {
            *widest -= 1;
        }
        let align = |line: &Vec<String>| {
            let cells = line.iter().zip(&widths).map(|(cell, width)| {
                let ellipsis = (measure_text_width(cell) > *width).then_some("…");
                pad_str(cell, *width, Alignment::Left, ellipsis)
            });
            cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
        };
        let mut lines: Vec<String> = self.0.iter().map(align).collect();
        lines[0] = style(&lines[0]).bold().to_string();
        lines
    }
}

fn cell(record: &Record, column: &str) -> String {
    match record.row.get(column).map(|json| json.get()) {
        None | Some("null") => "NULL".to_owned(),
        Some(json) => printable(record.get::<String>(column).as_deref().unwrap_or(json)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_by_display_width_and_shortened_to_fit() {
        let cells = [
            ["name", "note"],
            ["緑茶", "far too long to fit"],
            ["tea", "ok"],
        ];
        let table = Table(cells.map(|line| line.map(str::to_owned).to_vec()).to_vec());
        assert_eq!(table.aligned(14)[1..], ["緑茶  far too…", "tea   ok"]);
    }
}
