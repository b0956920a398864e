//! A token that is being verified, and the frames that wait for the result.
//!
//! A client may send `hello` and `subscribe` without a pause. The subscription must be judged by
//! the token in `hello`, even if the application has to confirm that token first.

use std::collections::VecDeque;

use source::{BoxFuture, Code, Fault, Principal, RETRY_SOON};

/// Room for a page that subscribes again to some dozens of the longest handles.
const WAITING_FRAMES_BYTES_MAX: usize = 1 << 20;

pub(crate) struct PendingToken {
    pub(crate) decision: BoxFuture<Result<Principal, Fault>>,
    /// False for a `token` frame.
    pub(crate) is_hello: bool,
    pub(crate) frames: WaitingFrames,
}

#[derive(Default)]
pub(crate) struct WaitingFrames {
    texts: VecDeque<Box<str>>,
    bytes: usize,
}

impl WaitingFrames {
    pub(crate) fn push(&mut self, text: &str) -> Result<(), Fault> {
        if self.bytes + size(text) > WAITING_FRAMES_BYTES_MAX {
            let detail =
                format!("at most {WAITING_FRAMES_BYTES_MAX} bytes of frames can wait for a token");
            return Err(Fault::detailed(Code::Busy, detail).retry_after(RETRY_SOON));
        }
        self.bytes += size(text);
        self.texts.push_back(text.into());
        Ok(())
    }

    pub(crate) fn pop(&mut self) -> Option<Box<str>> {
        let text = self.texts.pop_front()?;
        self.bytes -= size(&text);
        Some(text)
    }
}

/// An empty frame counts too.
const fn size(text: &str) -> usize {
    size_of::<Box<str>>() + text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_frames_are_bounded_even_if_they_are_empty() {
        let mut frames = WaitingFrames::default();
        let count = (0..).take_while(|_| frames.push("").is_ok()).count();
        assert_eq!(count, WAITING_FRAMES_BYTES_MAX / size(""));
        assert_eq!(frames.pop().as_deref(), Some(""));
        assert!(frames.push("a").is_err());
        assert!(frames.push("").is_ok());
    }
}
