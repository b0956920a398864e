//! Reads the fields of an event. Each method returns `None` if the bytes end too soon.

pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl<'a> Reader<'a> {
    pub(super) fn bytes(&mut self, len: usize) -> Option<&'a [u8]> {
        self.0.split_off(..len)
    }

    pub(super) fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    /// A little-endian integer of `len` bytes.
    pub(super) fn integer(&mut self, len: usize) -> Option<u64> {
        self.bytes(len).map(little_endian)
    }

    /// The bytes that follow their count, which has `prefix_len` bytes.
    pub(super) fn prefixed(&mut self, prefix_len: usize) -> Option<&'a [u8]> {
        let len = self.integer(prefix_len)?;
        self.bytes(len.try_into().ok()?)
    }

    /// The protocol's length-encoded integer.
    pub(super) fn count(&mut self) -> Option<usize> {
        let count = match self.byte()? {
            0xfc => self.integer(2)?,
            0xfd => self.integer(3)?,
            0xfe => self.integer(8)?,
            small => small.into(),
        };
        count.try_into().ok()
    }

    /// One bit for each of `len` columns.
    pub(super) fn bitmap(&mut self, len: usize) -> Option<impl Iterator<Item = bool> + use<'a>> {
        let bytes = self.bytes(len.div_ceil(8))?;
        Some((0..len).map(move |index| bytes[index / 8] & (1 << (index % 8)) != 0))
    }
}

pub(super) fn little_endian(bytes: &[u8]) -> u64 {
    let append = |number: u64, byte: &u8| number << 8 | u64::from(*byte);
    bytes.iter().rev().fold(0, append)
}

pub(super) fn big_endian(bytes: &[u8]) -> u64 {
    let append = |number: u64, byte: &u8| number << 8 | u64::from(*byte);
    bytes.iter().fold(0, append)
}
