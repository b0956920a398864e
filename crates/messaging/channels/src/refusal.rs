//! Why a join or a publication is refused.

use thiserror::Error;

/// Why a join or a publication is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Refusal {
    /// The subscription was dropped while it was being decided.
    #[error("subscription was cancelled during authorisation")]
    Dropped,
    /// The node is leaving, or the socket was closed.
    #[error("server is shutting down or the connection is closed")]
    Leaving,
    /// All sockets of this node together follow as many topics as they may.
    #[error("server topic limit reached")]
    NodeTopics,
    /// The channel is not declared, its params are wrong, or the policy said no. It is one
    /// refusal, so that nobody learns from it what is declared.
    #[error("the channel is unknown, its params are invalid, or its policy denies access")]
    NotPermitted,
    /// This socket follows, awaits or was denied as many topics as it may.
    #[error("subscription limit reached for this connection")]
    SocketTopics,
    /// Another subscription of the same topic is being decided on this socket.
    #[error("a subscription to this scope is already pending")]
    Taken,
    /// The policy could not decide.
    #[error("policy check could not be completed")]
    Undecided,
    /// The channel does not declare this event.
    #[error("event is not declared for this channel")]
    UndeclaredEvent,
}

impl Refusal {
    /// The stable code on the wire.
    pub const fn code(self) -> &'static str {
        match self {
            Self::Dropped => "dropped",
            Self::Leaving => "leaving",
            Self::NodeTopics | Self::SocketTopics => "subscription-limit",
            Self::NotPermitted => "not-permitted",
            Self::Taken => "subscription-taken",
            Self::Undecided => "policy-undecided",
            Self::UndeclaredEvent => "undeclared-event",
        }
    }

    /// What helps.
    pub const fn fix(self) -> &'static str {
        match self {
            Self::Dropped => "subscribe again if needed",
            Self::Leaving => "reconnect",
            Self::NodeTopics => "retry later, or raise `limits.channels.topics`",
            Self::NotPermitted => "check the channel's name and params, and the caller's claims",
            Self::SocketTopics => "unsubscribe, or raise `limits.channels.topics_per_socket`",
            Self::Taken => "wait for the response to the pending subscription",
            Self::Undecided => "try again",
            Self::UndeclaredEvent => "add the event to `events` in the channel's configuration",
        }
    }
}
