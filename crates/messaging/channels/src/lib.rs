//! Declared channels: who may join, what happened, who is present.
//!
//! An application declares channels by name, with params, policies, events, history and presence
//! ([`Declaration`]); a [`Hub`] serves them. A channel with values for its params is a [`Topic`].
//! Each connection has a [`Socket`], which holds a seat for every topic that it follows: reserved
//! before anything is awaited, decided by the policy, then joined. Events and the comings and
//! goings of members are changes of one feed, so that faces follow them as they follow documents.
//!
//! Events of a topic come in the order in which they were published, each once per watch. With
//! history they resume by cursor, all or nothing (P3); without, a watch reports a gap if it may
//! have missed any. A [`Backend`] keeps the histories in a broker, so that they
//! survive a restart (P5), and can share channels with other nodes. Without one, each start is a
//! new epoch.
//!
//! There is no runtime, clock or socket in here: [`Now`] is an argument, and a policy that has to
//! be asked elsewhere is handed out as a [`Question`]. Everything may be called from any thread,
//! and nothing blocks longer than a short lock. Locks are taken in the order socket, cluster,
//! rooms, timeline, feed. A waker must not call back into this crate.
//!
//! ```
//! use auth::Claims;
//! use channels::{Declaration, Declarations, Decision, Hub, Limits, Next, Now, Payload, Reserved};
//! use feed::Outlet;
//! use wire::{ChannelScope, Epoch};
//!
//! let room = Declaration::named("room").param("id", "int").policy("params.id < 100")
//!     .events(["message"]).history(100).build()?;
//! let epoch = Epoch::from_random([7; 6]);
//! let hub = Hub::new(Declarations::new([room])?, epoch, Limits::default());
//! let now = Now::default();
//!
//! let socket = hub.open("session-1", Claims::anonymous());
//! let scope: ChannelScope = "room?id=42".parse()?;
//! let Reserved::New(reservation) = socket.reserve(&scope, now)? else { panic!("a first join") };
//! let Decision::Made(verdict) = reservation.decide() else { panic!("nobody is asked") };
//! let outlet = Outlet::new();
//! let mut joined = reservation.join(verdict, None, &outlet, now)?;
//!
//! hub.publish(&scope, "message", Payload::parse(br#"{"text":"hello"}"#)?, now)?;
//! assert!(matches!(joined.watch.next(), Next::Event(_)));
//! assert!(matches!(joined.watch.next(), Next::Idle));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod bridge;
mod cluster;
mod connection;
mod counters;
mod declaration;
mod event;
mod format;
mod grant;
mod hub;
mod keys;
mod member;
mod membership;
mod moment;
mod payload;
mod policy;
mod presence;
mod publish;
mod reader;
mod refusal;
mod registration;
mod rooms;
mod seat;
mod socket;
mod subscribe;
mod timeline;
mod topic;
mod users;
mod watch;

pub mod limits;

pub use bridge::{Authorized, Codec};
pub use cluster::Transport;
pub use counters::Stats;
pub use declaration::{
    AskSpec, Builder, Declaration, DeclarationError, Declarations, Fault, ParamKind, RuleSpec, Spec,
};
pub use event::{Content, Event, Message, NewEvent, Sender};
pub use format::Target;
pub use grant::Grant;
pub use hub::{Backend, Hub, Published, Receipt, Reload};
pub use limits::Limits;
pub use member::{Delta, Member, Movement, Roster, User};
pub use moment::Now;
pub use payload::{Payload, PayloadError};
pub use policy::{Check, Decision, Question, Right, Rule, Undecided, Verdict};
pub use publish::{PUBLISH_DENIED, Publisher};
pub use refusal::Refusal;
pub use rooms::Occupancy;
pub use seat::Settled;
pub use socket::{Joined, Recheck, Reservation, Reserved, Socket, Start};
pub use subscribe::{ChannelSource, Environment, Outcome, PolicyQueries};
pub use topic::{Topic, invalid_param};
pub use users::UserSettings;
pub use watch::{Next, Watch};
