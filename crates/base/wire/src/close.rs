//! What the code says with which a server closes a connection of the Mark protocol.

/// The server leaves. A request without an answer may have been carried out.
pub const CLOSED: u32 = 0;

/// Nothing was under way. A request without an answer was not begun and may be sent again.
pub const SETTLED: u32 = 1;
