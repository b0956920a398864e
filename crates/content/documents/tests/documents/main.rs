//! Integration tests of the `documents` crate.

mod backup;
mod batch;
mod clocks;
mod concurrency;
mod crash;
mod directories;
mod faults;
mod folding;
mod format;
mod import;
mod journal;
mod layouts;
mod links;
mod moving;
mod opening;
mod random;
mod refusals;
mod retention;
mod scale;
mod silence;
mod support;
mod wiki;
mod write_back;
mod writing;
