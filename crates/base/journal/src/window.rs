//! Reads a segment through a small buffer, so that a start needs no memory for the whole file.

use std::convert::Infallible;
use std::io;
use std::ops::Range;

use storage::File;

/// Enough that the cost of a system call is negligible beside that of copying the bytes.
const READ_AHEAD_BYTES: usize = 64 << 10;

/// The bytes of a segment.
pub(crate) trait Contents {
    type Error;

    fn len(&self) -> usize;

    /// The bytes in `range`. There are fewer if the segment ends before it does.
    fn read(&mut self, range: Range<usize>) -> Result<&[u8], Self::Error>;
}

/// A part of a file. It reads each byte once, provided that no range starts before an earlier one.
pub(crate) struct Window<'a> {
    file: &'a dyn File,
    /// Whatever the file's writer appends beyond this length is ignored.
    len: usize,
    /// The offset of `buffer` in the file.
    start: usize,
    buffer: Vec<u8>,
}

impl<'a> Window<'a> {
    pub(crate) const fn new(file: &'a dyn File, len: usize) -> Self {
        Self {
            file,
            len,
            start: 0,
            buffer: Vec::new(),
        }
    }

    /// Drops the bytes before `range`, and reads up to its end.
    fn slide(&mut self, range: Range<usize>) -> io::Result<()> {
        let passed = range.start.checked_sub(self.start).unwrap_or(usize::MAX);
        self.buffer.drain(..passed.min(self.buffer.len()));
        self.start = range.start;
        let mut filled = self.buffer.len();
        self.buffer.resize(range.len(), 0);
        while filled < self.buffer.len() {
            let offset = (self.start + filled) as u64;
            match self.file.read_at(offset, &mut self.buffer[filled..]) {
                // The writer has truncated a failed write.
                Ok(0) => self.buffer.truncate(filled),
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

impl Contents for Window<'_> {
    type Error = io::Error;

    fn len(&self) -> usize {
        self.len
    }

    fn read(&mut self, range: Range<usize>) -> io::Result<&[u8]> {
        let Range { start, end } = clamp(range, self.len);
        if start < self.start || end > self.start + self.buffer.len() {
            self.slide(clamp(start..end + READ_AHEAD_BYTES, self.len))?;
        }
        Ok(&self.buffer[clamp(start - self.start..end - self.start, self.buffer.len())])
    }
}

impl Contents for &[u8] {
    type Error = Infallible;

    fn len(&self) -> usize {
        <[u8]>::len(self)
    }

    fn read(&mut self, range: Range<usize>) -> Result<&[u8], Infallible> {
        Ok(&self[clamp(range, Contents::len(self))])
    }
}

fn clamp(range: Range<usize>, len: usize) -> Range<usize> {
    range.start.min(len)..range.end.min(len)
}
