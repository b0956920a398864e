//! The limits of Pusher's protocol. Unless a reason is given, the values are Pusher's own.

use std::time::Duration;

/// An application's name or ID. With a channel's name, an ID must fit in a param of a topic.
pub const APP_NAME_BYTES_MAX: usize = 48;

/// A channel's or an event's name, as Pusher's libraries for Node.js and Python allow.
pub(crate) const NAME_BYTES_MAX: usize = 200;

pub(crate) const USER_ID_BYTES_MAX: usize = 128;

/// Four times Pusher's limit, because Laravel applications often send a whole user record.
pub(crate) const USER_INFO_BYTES_MAX: usize = 4 << 10;

/// Ten times Pusher's limit. Each subscriber receives all users, so their cost is quadratic.
pub(crate) const PRESENCE_USERS_MAX: usize = 1_000;

pub(crate) const TRIGGER_CHANNELS_MAX: usize = 100;
pub(crate) const BATCH_EVENTS_MAX: usize = 10;

/// The default for an event's data.
pub(crate) const DATA_BYTES_DEFAULT: usize = 10 << 10;

/// The most that an application can allow for an event's data.
pub const DATA_BYTES_MAX: usize = 1 << 20;

/// A request's body can have this much, and more for its events' data.
pub(crate) const BODY_BYTES_MIN: usize = 704 << 10;

/// The frames of one request, for all its channels. The journal takes 8 MiB at once.
pub(crate) const FRAMES_BYTES_MAX: usize = 7 << 20;

/// Reverb's limit. `limits.channels.topics_per_socket` can raise it.
pub const CHANNELS_PER_SOCKET: usize = 1_000;

/// The part of a frame that a subscription or its end counts as. A page of a list changes a
/// channel for each of its rows.
pub(crate) const SUBSCRIPTION_COST: f64 = 1.0 / 8.0;

/// The frames of a socket that wait for the rate limit: a subscription to each of its channels.
pub(crate) const WAITING_BYTES_MAX: usize = 256 << 10;

/// The default for each connection.
pub(crate) const CLIENT_EVENTS_PER_SECOND_DEFAULT: u32 = 10;

/// How far a request's timestamp can be from this server's clock.
pub(crate) const CLOCK_SKEW_SECONDS_MAX: u64 = 600;

/// How long a cache channel keeps its last event.
pub(crate) const CACHE_AGE: Duration = Duration::from_mins(30);

/// The silence after which a client should ping. Proxies often close a connection after 60 s.
pub(crate) const ACTIVITY_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a webhook waits for a user to return before it reports the departure.
pub(crate) const DEPARTURE_DELAY: Duration = Duration::from_secs(3);

/// How long a request is repeated that the application's handler rejects.
pub(crate) const WEBHOOK_REJECTION_TIME: Duration = Duration::from_mins(5);

/// How long a webhook's events wait for a receiver that is down. Pusher's wait for five minutes.
pub(crate) const WEBHOOK_EVENT_AGE: Duration = Duration::from_hours(24);
