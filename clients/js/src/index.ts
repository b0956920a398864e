/** Follow changes and channels of a Tidings server. Start with {@link connect}. */

export { Client, connect } from "./connection/client.js";
export { Channel } from "./connection/channels/channel.js";
export type { CaughtUpNotice, ChannelNotice, ChannelOptions } from "./connection/channels/channel.js";
export type { ConnectOptions } from "./connection/client.js";
export type { Clock } from "./connection/clock.js";
export type { Phase } from "./connection/connection.js";
export type { Cursor } from "./connection/cursor.js";
export type { ChannelEvents, Entities } from "./connection/declarations.js";
export { TidingsError } from "./connection/errors.js";
export type { ClientErrorCode } from "./connection/errors.js";
export type {
  Change,
  ChannelEvent,
  GapReason,
  Member,
  PresenceKind,
  RosterUser,
  UserChange,
} from "./connection/frames.js";
export type {
  ChangeNotice,
  EventNotice,
  GapNotice,
  Notice,
  PositionNotice,
  PresenceNotice,
  StateNotice,
  WatchState,
} from "./connection/notice.js";
export type { Published, PublishOptions } from "./connection/channels/publishes.js";
export type { ChannelRef, MutationRef, QueryRef } from "./store/refs.js";
export { Roster } from "./connection/channels/roster.js";
export type { Params } from "./connection/scope.js";
export type { TokenSource } from "./connection/token.js";
export type { Preference, TransportKind } from "./connection/transports/transport.js";
export { Watch } from "./connection/watch.js";
export type { Since, WatchOptions } from "./connection/watch.js";
export type { SocketConstructor, SocketLike } from "./connection/transports/ws.js";
