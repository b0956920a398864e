//! Recognises the save of an editor that has not reloaded its file. Does no I/O.
//!
//! ```text
//! step                        editor   file    tea.md
//!
//! a person opens the file     A        A       v1 A
//! an agent appends            A        A       v2 AB
//! the mirror writes back      A        AB      v3 AB
//! the person saves            AC       AC      v3 AB    AC undoes the change from v1 to v3
//! ```
//!
//! A person who removes B on purpose saves the same text, and gets a needless conflict copy.

use std::collections::HashMap;

/// Returns true if `saved` lacks a change from `earlier` to `current`: it misses a line that was
/// added, has one that was removed, or has their common lines in the earlier order.
pub(super) fn undoes_change(earlier: &[u8], current: &[u8], saved: &[u8]) -> bool {
    let texts = [earlier, current, saved].map(lines);
    let mut counts = HashMap::<&[u8], [usize; 3]>::new();
    for (index, text) in texts.iter().enumerate() {
        for line in text {
            counts.entry(line).or_default()[index] += 1;
        }
    }
    let is_undone = |&[earlier, current, saved]: &[usize; 3]| {
        current > earlier.max(saved) || current < earlier.min(saved)
    };
    let [earlier, current, saved] = texts.map(|mut text| {
        text.retain(|line| !counts[line].contains(&0));
        text
    });
    counts.values().any(is_undone) || saved == earlier && saved != current
}

/// The lines of `text`, without a BOM, trailing white space and empty lines, which editors change.
fn lines(text: &[u8]) -> Vec<&[u8]> {
    let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
    let lines = text
        .split(|byte| *byte == b'\n')
        .map(<[u8]>::trim_ascii_end);
    lines.filter(|line| !line.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_save_is_stale_if_it_undoes_an_addition_a_change_a_removal_or_a_move() {
        // Each character is a line.
        for (earlier, current, stale, reloaded) in [
            ("a", "ab", "ax", "xba"),
            ("a", "abc", "abx", "bc"),
            ("ab", "aba", "abx", "abax"),
            ("ab", "aB", "abx", "xB"),
            ("ab", "a", "abx", "ax"),
            ("abc", "bca", "axbc", "bxca"),
        ] {
            let text = |lines: &str, end: &str| lines.replace("", end).trim_start().to_owned();
            let [earlier, current] = [earlier, current].map(|lines| text(lines, "\n"));
            for (start, end) in [("", "\n"), ("\u{feff}", " \r\n\r\n")] {
                let found = [stale, reloaded].map(|lines| {
                    let saved = format!("{start}{}", text(lines, end));
                    undoes_change(earlier.as_bytes(), current.as_bytes(), saved.as_bytes())
                });
                assert_eq!(found, [true, false], "{earlier:?} to {current:?}");
            }
        }
    }
}
