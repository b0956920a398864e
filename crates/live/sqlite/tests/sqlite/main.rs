//! Tests against real files, with a second connection as the application.
#![allow(clippy::unwrap_used)]

mod oracle;
mod polling;
mod resume;
mod statements;
mod stream;
mod support;
