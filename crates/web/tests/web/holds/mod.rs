//! Streams and requests that are held for a back end, over real sockets.

mod back_end;
mod front;
mod hints;
mod responses;
mod resume;
mod sessions;
mod signed;
mod sockets;
mod streams;
