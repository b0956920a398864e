/** The public API of version 0.1.0. Removing any part of it is a compile error here. */

import type * as api from "@tidings/client";

type Includes<Union, Released extends Union> = Released;

export type Values = Pick<
  typeof api,
  "Channel" | "Client" | "Roster" | "TidingsError" | "Watch" | "connect"
>;

export type Members = [
  Pick<api.CaughtUpNotice, "kind" | "scope" | "data" | "gap">,
  Pick<api.Change, "cursor" | "op" | "name" | "version" | "hash" | "agent" | "at" | "data">,
  Pick<
    api.ChangeNotice,
    "kind" | "scope" | "cursor" | "op" | "name" | "version" | "hash" | "agent" | "at" | "data"
  >,
  Pick<
    api.Channel,
    | "scope"
    | "roster"
    | "cursor"
    | "state"
    | "error"
    | "open"
    | "publish"
    | "retry"
    | "close"
    | typeof Symbol.asyncIterator
  >,
  Pick<api.ChannelEvent, "event" | "data" | "cursor" | "at">,
  Pick<api.ChannelOptions, "since" | "minGapMs" | "meta" | "catchUp" | "signal" | "queueLengthMax">,
  Pick<
    api.Client,
    "phase" | "session" | "watch" | "channel" | "reconnectNow" | "setToken" | "close"
  >,
  Pick<api.Clock, "now" | "wall" | "schedule">,
  Pick<
    api.ConnectOptions,
    | "url"
    | "build"
    | "transport"
    | "WebSocket"
    | "fetch"
    | "token"
    | "keepMs"
    | "onPhase"
    | "onUpdateAvailable"
    | "onError"
    | "clock"
    | "random"
  >,
  Pick<api.EventNotice, "kind" | "scope" | "event" | "data" | "cursor" | "at">,
  Pick<api.GapNotice, "kind" | "scope" | "reason" | "cursor" | "delayMs" | "catchUp">,
  Pick<api.Member, "id" | "actor" | "meta" | "at">,
  Pick<api.PositionNotice, "kind" | "scope" | "cursor">,
  Pick<api.PresenceNotice, "kind" | "scope" | "change" | "members" | "roster">,
  Pick<api.Published, "cursor">,
  Pick<api.Roster, "members" | "total" | "apply">,
  Pick<api.SocketLike, "onopen" | "onmessage" | "onclose" | "onerror" | "send" | "close">,
  Pick<api.StateNotice, "kind" | "scope" | "state" | "error">,
  Pick<
    api.TidingsError,
    "name" | "message" | "cause" | "code" | "fix" | "detail" | "retry" | "scope"
  >,
  Pick<
    api.Watch,
    "scopes" | "cursors" | "state" | "open" | "retry" | "close" | typeof Symbol.asyncIterator
  >,
  Pick<api.WatchOptions, "since" | "minGapMs" | "signal" | "queueLengthMax">,
];

export type Variants = [
  Includes<
    api.ChannelNotice["kind"],
    "event" | "gap" | "position" | "presence" | "state" | "caught-up"
  >,
  Includes<
    api.ClientErrorCode,
    | "bad-answer"
    | "bad-request"
    | "catch-up-failed"
    | "closed"
    | "connection-lost"
    | "dial-failed"
    | "protocol-version"
    | "queue-full"
    | "refused"
    | "signed-out"
    | "timeout"
    | "token-renewal-failed"
  >,
  Includes<api.Notice["kind"], "change" | "event" | "gap" | "position" | "presence" | "state">,
  Includes<api.Phase, "idle" | "waiting" | "dialling" | "greeting" | "live" | "leaving" | "failed">,
  Includes<api.Preference, "auto" | "socket" | "sse">,
  Includes<api.PresenceKind, "sync" | "join" | "leave" | "update">,
  Includes<api.TransportKind, "socket" | "sse">,
  Includes<
    api.WatchState,
    "pending" | "connecting" | "live" | "stale" | "behind" | "catching-up" | "refused" | "closed"
  >,
  Includes<api.Cursor, string>,
  Includes<api.GapReason, string>,
  Includes<api.Params, Record<string, string | number | boolean>>,
  Includes<api.Since, string | ReadonlyMap<string, string> | Record<string, string>>,
  Includes<api.SocketConstructor, typeof WebSocket>,
  Includes<api.TokenSource, string | (() => Token | Promise<Token>)>,
];

type Token = string | null | undefined;
