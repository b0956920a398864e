/** The public API of release `6ed87b7`. Removing any part of it is a compile error here. */

import type * as api from "@tidings/client";
import type * as events from "@tidings/client/events";
import type * as persist from "@tidings/client/persist";
import type * as react from "@tidings/client/react";
import type * as solid from "@tidings/client/solid";
import type * as store from "@tidings/client/store";
import type * as webtransport from "@tidings/client/webtransport";
import type { Call, Includes, Words } from "./assertions.js";

type Row = store.Row;
type Log = events.EventLog;
type Query = string | api.QueryRef<Row>;
type Mutation = string | api.MutationRef<Row>;
type Channel = string | api.ChannelRef;
type Listener<Notice> = (notice: Notice) => void;
type Signal<Value> = Value | (() => Value);
type Mutator<Result> = {
  pending: number;
  error?: api.TidingsError | undefined;
  mutate(params: Row): Promise<Result>;
};

export type Members = [
  Pick<api.Channel, Words<"scope roster cursor state error open publish retry close">>,
  Pick<api.CaughtUpNotice, Words<"kind scope data gap">>,
  Pick<api.ChannelNotice, Words<"kind scope">>,
  Pick<api.ChannelOptions, Words<"since last minGapMs observe meta catchUp signal queueLengthMax">>,
  Pick<api.Client, Words<"phase lastError id session watch channel reconnectNow setToken close">>,
  Pick<
    api.ConnectOptions,
    Words<
      | "build url transport WebSocket fetch token keepMs onPhase onUpdateAvailable"
      | "onError clock random"
    >
  >,
  Pick<api.Clock, Words<"now wall schedule">>,
  Pick<api.TidingsError, Words<"code fix detail retry scope name message cause">>,
  Pick<api.Change, Words<"cursor op name version hash agent at data">>,
  Pick<api.ChannelEvent, Words<"event data cursor at actor member">>,
  Pick<api.Member, Words<"id actor meta at">>,
  Pick<api.ChangeNotice, Words<"kind scope cursor op name version hash agent at data">>,
  Pick<api.EventNotice, Words<"kind scope event data cursor at actor member">>,
  Pick<api.GapNotice, Words<"kind scope reason cursor delayMs catchUp">>,
  Pick<api.Notice, Words<"kind scope">>,
  Pick<api.PositionNotice, Words<"kind scope cursor">>,
  Pick<api.PresenceNotice, Words<"kind scope change members roster">>,
  Pick<api.StateNotice, Words<"kind scope state error">>,
  Pick<api.Published, Words<"cursor">>,
  Pick<api.PublishOptions, Words<"echo">>,
  Pick<api.ChannelRef, Words<"name types">>,
  Pick<api.MutationRef, Words<"name types">>,
  Pick<api.QueryRef, Words<"name types">>,
  Pick<api.Roster, Words<"members total self apply">>,
  Pick<api.Watch, Words<"scopes cursors state open retry close">>,
  Pick<api.WatchOptions, Words<"since minGapMs signal queueLengthMax">>,
  Pick<api.SocketLike, Words<"onopen onmessage onclose onerror send close">>,
  Pick<store.ListEditor<Row>, Words<"insert update remove">>,
  Pick<store.Transaction, Words<"get update delete list channel">>,
  Pick<store.MutationOptions<Row>, Words<"local conflict">>,
  Pick<store.MutationResult, Words<"cursor records result">>,
  Pick<store.Observable<Row>, Words<"id initial get subscribe">>,
  Pick<store.QueryOptions, Words<"live enabled limitParam">>,
  Pick<store.QueryResult, Words<"refetch status rows error">>,
  Pick<store.JoinOptions, Words<"meta last minGapMs onEvent">>,
  Pick<store.ChannelResult, Words<"publish status records members total self events data error">>,
  Pick<store.ConnectionState, Words<"phase error lastError pending reconnect">>,
  Pick<store.Store, Words<"id query record channel connection mutate subscribe setToken close">>,
  Pick<persist.QueuedWrite, Words<"id name params queuedAt error">>,
  Pick<persist.MutationQueue, Words<"pending failed retry discard">>,
  Pick<
    persist.OfflineOptions,
    Words<
      | "WebSocket fetch name userOf url build transport token keepMs onPhase"
      | "onUpdateAvailable onError clock random"
    >
  >,
  Pick<persist.OfflineStore, Words<"queue countPendingWrites">>,
  Pick<events.AnyEvent, Words<"type data">>,
  Pick<events.LogEvent, Words<"meta time">>,
  Pick<events.CallOptions, Words<"signal">>,
  Pick<events.WriteOptions, Words<"expect signal">>,
  Pick<events.AtomicAppendOptions, Words<"idempotencyKey signal">>,
  Pick<events.AppendOptions, Words<"signal expect idempotencyKey">>,
  Pick<events.DeleteOptions, Words<"recreate signal expect">>,
  Pick<events.Append, Words<"name expect events">>,
  Pick<events.Appended, Words<"version incarnation cursor replayed">>,
  Pick<events.AppendedAtomically, Words<"appends cursor replayed">>,
  Pick<events.PageOptions, Words<"limit signal">>,
  Pick<events.ReadOptions, Words<"from to backwards types signal limit">>,
  Pick<events.Batch, Words<"version cursor at events">>,
  Pick<events.AggregatePage, Words<"name incarnation version floor cursor batches next">>,
  Pick<events.ListOptions, Words<"after deleted signal limit">>,
  Pick<events.Listed, Words<"name incarnation version floor deleted">>,
  Pick<events.ListPage, Words<"items position next">>,
  Pick<events.ReadLogOptions, Words<"since types signal limit">>,
  Pick<events.LogEntry, Words<"op name incarnation cursor at events">>,
  Pick<events.LogPage, Words<"entries cursor head next">>,
  Pick<events.LogChange, Words<"shard cursor op kind code name incarnation more">>,
  Pick<events.LogGap, Words<"kind reason shard cursor">>,
  Pick<events.LogProgress, Words<"kind shard cursor">>,
  Pick<events.LogInterruption, Words<"kind error">>,
  Pick<events.LogNotice, Words<"kind">>,
  Pick<
    events.EventLog,
    Words<"append appendAtomically trim delete read readAll list listAll readLog watch" | "project">
  >,
  Pick<
    events.ErrorMembers,
    Words<
      | "currentVersion conflicts floor incarnation version recreate sequence numShards"
      | "maxLatencyMs limit reason head retryAfterMs"
    >
  >,
  Pick<
    events.EventLogError,
    Words<"code fix detail retry scope number members name message cause">
  >,
  Pick<events.VersionConflict, Words<"name expected currentVersion deleted">>,
  Pick<events.EventLogOptions, Words<"token clock random url transport WebSocket fetch">>,
  Pick<events.ProjectOptions, Words<"checkpoint limit signal onInterrupted">>,
  Pick<events.Step, Words<"entries checkpoint isCaughtUp">>,
  Pick<events.EventWatch, Words<"position scopes close">>,
  Pick<events.EventWatchOptions, Words<"since signal queueLengthMax">>,
  Pick<
    webtransport.WebTransportOptions,
    Words<"timeoutMs retryAfterMs onFallback WebSocket fetch">
  >,
  Pick<events.LogEntry & { op: "write" }, "version">,
  Pick<events.LogEntry & { op: "trim" }, "keepFrom">,
  Pick<events.LogChange & { op: "write" }, Words<"from to">>,
  Pick<events.LogChange & { op: "trim" }, "keepFrom">,
  Pick<events.EventWatch, typeof Symbol.asyncIterator>,
];

export type Variants = [
  Includes<api.Phase, Words<"dialling failed greeting idle leaving live waiting">>,
  Includes<
    api.ClientErrorCode,
    Words<
      | "bad-answer bad-request catch-up-failed closed connection-failed connection-lost"
      | "dial-failed protocol-version queue-full refused signed-out timeout"
      | "token-renewal-failed"
    >
  >,
  Includes<
    api.GapReason,
    Words<"ahead bus epoch hole lapped malformed overflow restart revoked schema too-old">
  >,
  Includes<api.PresenceKind, Words<"join leave sync update">>,
  Includes<
    api.WatchState,
    Words<"behind catching-up closed connecting live pending refused stale">
  >,
  Includes<api.Preference, Words<"auto socket sse">>,
  Includes<api.TransportKind, Words<"socket sse">>,
  Includes<events.LogEntry["op"], Words<"create write trim delete">>,
  Includes<events.LogChange["op"], Words<"create write trim delete">>,
  Includes<
    events.LogNotice,
    events.LogChange | events.LogGap | events.LogProgress | events.LogInterruption
  >,
  Includes<store.QueryResult["status"], Words<"pending ready stale failed">>,
  Includes<events.Position, string>,
  Includes<store.Key, string | number | readonly (string | number | null)[]>,
  Includes<
    store.Conflict,
    "server-wins" | { lastWriteWins: string } | ((local: Row, server: Row, base: Row) => Row)
  >,
  Includes<store.Store, persist.OfflineStore>,
];

export type Calls = [
  Call<typeof api.connect, [(api.ConnectOptions | store.Store)?], api.Client>,
  Call<
    api.Client["watch"],
    [string | readonly string[], api.WatchOptions?, Listener<api.Notice>?],
    api.Watch
  >,
  Call<
    api.Client["channel"],
    [string, api.Params?, api.ChannelOptions?, Listener<api.ChannelNotice>?],
    api.Channel
  >,
  Call<api.Client["setToken"], [api.TokenSource | undefined], void>,
  Call<api.Channel["publish"], [string, unknown?, api.PublishOptions?], Promise<api.Published>>,
  Call<api.Watch["state"], [string?], api.WatchState>,
  Call<typeof store.createStore, [api.ConnectOptions?], store.Store>,
  Call<
    store.Store["query"],
    [Query, Row?, store.QueryOptions?],
    store.Observable<store.QueryResult<unknown>>
  >,
  Call<store.Store["record"], [string, store.Key], store.Observable<unknown>>,
  Call<
    store.Store["channel"],
    [Channel, api.Params?, store.JoinOptions?],
    store.Observable<store.ChannelResult>
  >,
  Call<store.Store["connection"], [], store.Observable<store.ConnectionState>>,
  Call<
    store.Store["mutate"],
    [Mutation, Row?, store.MutationOptions<unknown>?],
    Promise<store.MutationResult>
  >,
  Call<store.Store["subscribe"], [() => void], () => void>,
  Call<store.Store["setToken"], [api.TokenSource | undefined], void>,
  Call<store.Transaction["get"], [string, store.Key], unknown>,
  Call<store.Transaction["update"], [string, store.Key, Row], void>,
  Call<store.Transaction["delete"], [string, store.Key], void>,
  Call<store.Transaction["list"], [Query, Row?], store.ListEditor<Row>>,
  Call<store.Transaction["channel"], [Channel, string, api.Params?], store.ListEditor<Row>>,
  Call<
    store.ListEditor<Row>["insert"],
    [store.Key, Row, (number | ((a: Row, b: Row) => number))?],
    void
  >,
  Call<store.ListEditor<Row>["update"], [store.Key, Row | ((row: Row) => Row)], void>,
  Call<store.ListEditor<Row>["remove"], [store.Key], void>,
  Call<typeof persist.createOfflineStore, [persist.OfflineOptions?], persist.OfflineStore>,
  Call<persist.OfflineStore["queue"], [], store.Observable<persist.MutationQueue>>,
  Call<typeof events.connectEventLog, [events.EventLogOptions?], Log>,
  Call<
    Log["append"],
    [string, readonly events.LogEvent[], events.AppendOptions?],
    Promise<events.Appended>
  >,
  Call<
    Log["appendAtomically"],
    [readonly events.Append[], events.AtomicAppendOptions?],
    Promise<events.AppendedAtomically>
  >,
  Call<Log["trim"], [string, number, events.WriteOptions?], Promise<events.Appended>>,
  Call<Log["delete"], [string, events.DeleteOptions?], Promise<events.Appended>>,
  Call<Log["read"], [string, events.ReadOptions?], Promise<events.AggregatePage>>,
  Call<Log["readAll"], [string, events.ReadOptions?], AsyncGenerator<events.Batch>>,
  Call<Log["list"], [string?, events.ListOptions?], Promise<events.ListPage>>,
  Call<Log["listAll"], [string?, events.ListOptions?], AsyncGenerator<events.Listed>>,
  Call<Log["readLog"], [string, events.ReadLogOptions?], Promise<events.LogPage>>,
  Call<Log["watch"], [string, events.EventWatchOptions?], Promise<events.EventWatch>>,
  Call<Log["project"], [string, events.ProjectOptions?], AsyncGenerator<events.Step>>,
  Call<
    typeof webtransport.webTransport,
    [webtransport.WebTransportOptions?],
    api.SocketConstructor
  >,
  Call<typeof react.useQuery<Row>, [Query, Row?, react.QueryOptions?], react.QueryResult>,
  Call<typeof react.useRecord<Row>, [string, react.Key], react.Row | undefined>,
  Call<typeof react.useChannel, [Channel, api.Params?, react.JoinOptions?], react.ChannelResult>,
  Call<typeof react.useConnection, [], react.ConnectionState>,
  Call<typeof react.useMutationQueue, [], persist.MutationQueue>,
  Call<
    typeof react.useMutation<Row>,
    [Mutation, react.MutationOptions<Row>?],
    Mutator<react.MutationResult>
  >,
  Call<typeof react.TidingsProvider, [{ store: react.Store }], unknown>,
  Call<
    typeof solid.useQuery<Row>,
    [Query, Signal<Row>?, Signal<solid.QueryOptions>?],
    () => solid.QueryResult
  >,
  Call<typeof solid.useRecord<Row>, [string, Signal<solid.Key>], () => solid.Row | undefined>,
  Call<
    typeof solid.useChannel<api.Params>,
    [Channel, Signal<api.Params>?, Signal<solid.JoinOptions>?],
    () => solid.ChannelResult
  >,
  Call<typeof solid.useConnection, [], () => solid.ConnectionState>,
  Call<typeof solid.useMutationQueue, [], () => persist.MutationQueue>,
  Call<
    typeof solid.useMutation<Row>,
    [Mutation, solid.MutationOptions<Row>?],
    Mutator<solid.MutationResult>
  >,
  Call<typeof solid.TidingsProvider, [{ store: solid.Store }], unknown>,
];

export type Reexports = [
  react.Conflict,
  react.ListEditor<Row>,
  react.Observable<Row>,
  react.Transaction,
  solid.Conflict,
  solid.ListEditor<Row>,
  solid.Observable<Row>,
  solid.Transaction,
];
