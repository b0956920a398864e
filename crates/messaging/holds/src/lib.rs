//! Held streams: realtime for a back end that answers a request and is done.
//!
//! A back end's answer says "hold this on these channels" ([`Instruction`]); it publishes later
//! ([`Item`]), and whoever is held is told. A [`Hub`] gives every publication a place, keeps the
//! last of each channel, and replays them to a client that comes back with a position: all or
//! nothing, ahead of anything live, and a gap with its reason where that can't be done (P3). With
//! a [journal](Hub::open) positions outlive the process, killed or not; without one another start
//! is another epoch (P5).
//!
//! Two dialects come in, `M0-*` and GRIP's `Grip-*`, and behave alike but for whose the ids are:
//! on an M0 hold they are ours, on a GRIP hold the published bytes are the back end's own and stay
//! as they are ([`Terms`]).
//!
//! A channel can also be a [`finite`] stream, which has its own log and is kept whole.
//!
//! There is no runtime, socket or clock in here: the time is an argument. Publishing blocks on the
//! disk if there is a store; everything else takes short locks. Nothing is kept per stream but its
//! place (P14).
//!
//! ```
//! use std::time::Duration;
//!
//! use feed::Outlet;
//! use holds::{Channel, Hub, Item, Limits, Next, Since};
//! use wire::Epoch;
//!
//! let hub = Hub::new(Epoch::from_random([7; 6]), Limits::default());
//! let prices = Channel::new("prices")?;
//! let outlet = Outlet::new();
//! let mut held = hub.follow(&[prices.clone()], Since::Head, &outlet);
//!
//! hub.publish(vec![Item::event(prices, Some("tick"), "42")], Duration::ZERO)?;
//! assert!(matches!(held.watch.next(), Next::Frame(_)));
//! assert!(matches!(held.watch.next(), Next::Idle));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod channel;
mod command;
mod counters;
mod filter;
mod frame;
mod grant;
mod hub;
mod instruction;
mod item;
mod keep_alive;
mod order;
mod record;
mod sequencer;
mod session;
mod store;
mod subscribe;
mod tally;
mod terms;
mod waiting;
mod watch;

pub mod finite;
pub mod limits;
pub mod socket;

pub use channel::{Channel, ChannelError};
pub use command::Command;
pub use counters::Stats;
pub use frame::{Content, Frame};
pub use grant::{Grant, GrantError, GrantKeys};
pub use hub::{
    ChannelStatus, Following, Hub, Outcome, Peers, PublishError, Receiver, Refusal, Since,
};
pub use instruction::{Answer, Dialect, Fault, Hold, Instruction, Joining, Link, Mode, Status};
pub use item::{
    Event, Item, ItemError, LongId, Meta, Response, ResponseBody, SocketAction, StreamAction,
    Variant, parse_items,
};
pub use keep_alive::{KeepAlive, Rhythm};
pub use limits::Limits;
pub use session::{Beginning, Ending, Question, Session, Step};
pub use store::StoreError;
pub use subscribe::token_path;
pub use tally::Tally;
pub use terms::{Lost, Terms, Told};
pub use waiting::{Answered, Reply, Waiting};
pub use watch::{Next, Watch};
