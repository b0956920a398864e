/** Follow changes and channels of a Tidings server. Start with {@link connect}. */

export { Client, connect } from "./core/client.js";
export { Channel } from "./channels/channel.js";
export type { CaughtUpNotice, ChannelNotice, ChannelOptions } from "./channels/channel.js";
export type { ConnectOptions } from "./core/client.js";
export type { Clock } from "./core/clock.js";
export type { Phase } from "./core/connection.js";
export type { Cursor } from "./core/cursor.js";
export { TidingsError } from "./core/errors.js";
export type { ClientErrorCode } from "./core/errors.js";
export type { Change, ChannelEvent, GapReason, Member, PresenceKind } from "./core/frames.js";
export type {
  ChangeNotice,
  EventNotice,
  GapNotice,
  Notice,
  PositionNotice,
  PresenceNotice,
  StateNotice,
  WatchState,
} from "./core/notice.js";
export type { Published, PublishOptions } from "./channels/publishes.js";
export type { ChannelRef, MutationRef, QueryRef } from "./store/refs.js";
export { Roster } from "./channels/roster.js";
export type { Params } from "./core/scope.js";
export type { TokenSource } from "./core/token.js";
export type { Preference, TransportKind } from "./transports/transport.js";
export { Watch } from "./core/watch.js";
export type { Since, WatchOptions } from "./core/watch.js";
export type { SocketConstructor, SocketLike } from "./transports/ws.js";
