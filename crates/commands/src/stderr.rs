//! What is said to a person: text on stderr, which nobody has to read.

use std::fmt;
use std::io::{self, Write};

use indicatif::{ProgressBar, ProgressStyle};

use crate::terminal::printable_lines;

/// Says a line. Unlike `eprintln!` it doesn't panic where the reader of stderr has left.
#[macro_export]
macro_rules! say {
    ($($text:tt)*) => {
        $crate::stderr::write(format_args!("{}\n", format_args!($($text)*)))
    };
}

pub use crate::say;

/// Writes `text` at once, with control characters escaped. A failure cannot be reported.
pub fn write(text: fmt::Arguments<'_>) {
    let _ = io::stderr().write_all(printable_lines(&text.to_string()).as_bytes());
}

/// A progress counter that is drawn only on a terminal, and erased when dropped.
pub fn progress(label: &str) -> ProgressBar {
    let style = ProgressStyle::with_template(&format!("{label}: {{pos}} of {{len}}"));
    ProgressBar::no_length().with_style(style.expect("the label has no braces"))
}

/// Returns a function that shows `done` of `total`: as a counter, or without a terminal as two
/// lines a second.
pub fn reporter(label: &'static str) -> impl FnMut(u64, u64) {
    let bar = progress(label);
    move |done, total| {
        bar.set_length(total);
        bar.set_position(done);
        if bar.is_hidden() && bar.elapsed().as_millis() >= 500 {
            say!("{label}: {done} of {total}");
            bar.reset_elapsed();
        }
    }
}
