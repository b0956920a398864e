//! Writing data to stdout: lines for people and scripts, or JSON objects.

use std::io::{self, IsTerminal, StdoutLock, Write};

use serde::Serialize;

use super::failure::Failure;
pub(crate) use crate::terminal::printable;
use crate::terminal::{printable_json, printable_lines};

/// What a command prints.
#[derive(Debug)]
pub struct Output {
    stdout: StdoutLock<'static>,
    json: bool,
}

impl Output {
    /// Prints JSON if `json`, else text.
    pub fn new(json: bool) -> Self {
        Self {
            stdout: io::stdout().lock(),
            json,
        }
    }

    /// Prints `record` as an object, or `fields` separated by tabs, and flushes the line.
    pub fn line(&mut self, record: &impl Serialize, fields: &[&str]) -> Result<(), Failure> {
        let mut line = if self.json {
            // Line breaks can only be whitespace in JSON that is passed through.
            printable_json(&serde_json::to_string(record)?.replace(['\n', '\r'], ""))
        } else {
            let shown: Vec<String> = fields.iter().map(|field| printable(field)).collect();
            shown.join("\t")
        };
        line.push('\n');
        self.stdout.write_all(line.as_bytes())?;
        Ok(self.stdout.flush()?)
    }

    /// Prints a document: unchanged to a file or a pipe, and escaped to a terminal.
    pub(crate) fn document(&mut self, body: &[u8]) -> Result<(), Failure> {
        match self.stdout.is_terminal() {
            true => self.bytes(printable_lines(&String::from_utf8_lossy(body)).as_bytes()),
            false => self.bytes(body),
        }
    }

    /// Prints bytes as they are.
    pub fn bytes(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.stdout.write_all(bytes)?;
        Ok(self.stdout.flush()?)
    }

    /// True if objects are printed.
    pub(crate) const fn is_json(&self) -> bool {
        self.json
    }
}
