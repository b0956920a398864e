/**
 * The stream transport: the sync protocol over SSE and plain requests, for networks that let no
 * socket through.
 *
 * To the rest of the client it looks like a socket: it takes the same frames and answers them. A
 * subscription is a scope on a stream, one stream per feed, because an SSE id is one position. A
 * new scope reopens the stream of its feed from the oldest position on it; what comes twice by
 * that is skipped further up. Channels share streams by the rules in `sse-channels.ts`. A publish
 * is a POST. A greeting is `GET /v1/whoami`, since nothing may be watched yet.
 *
 * The end of any stream is the end of the whole transport: coming back is decided in one place.
 * A scope that is refused among others is asked for again alone, so that the others live.
 */

import { fetchWithToken } from "../bearer.js";
import type { Clock } from "../clock.js";
import { parse as parseCursor, type Cursor } from "../cursor.js";
import type { TidingsError } from "../errors.js";
import { EventStreamParser, type StreamEvent } from "./event-stream.js";
import { expectedUserHeader } from "../expected-user.js";
import { decode, fieldsOf, isFields, known, parseJson, readError } from "../frames.js";
import { OWN_STREAM, POSITION_ID } from "../frames.js";
import type { ClientFrame, ErrorFrame, Fields } from "../frames.js";
import { CLOSE_ABNORMAL, CLOSE_REFUSED, PROTOCOL_VERSION } from "../protocol.js";
import { readBody, readRefusal } from "../response.js";
import * as scopes from "../scope.js";
import { readWhoami, timeOf } from "../whoami.js";
import { ChannelFeed, channelFeedName, mergeChannelFeeds } from "./sse-channels.js";
import { Feed, type Place } from "./sse-feed.js";
import { feedOf } from "./sse-scopes.js";
import { connectionFailure, UNREACHABLE_FIX } from "./transport.js";
import type { Transport, TransportEvents } from "./transport.js";

/** Answers that another attempt would only repeat. */
const FINAL_STATUSES = [204, 400, 403, 404, 405, 410, 422];

/** Temporary errors that concern one subscription, as they do on a WebSocket. */
const SUBSCRIPTION_CODES = ["policy-undecided", "subscription-limit"];

/** Opens in a microtask. No request is made before the first frame. */
export class StreamTransport implements Transport {
  readonly mayReorder = true;
  /** The address that ends in `/v1/`. */
  readonly #base: URL;
  readonly #fetch: typeof fetch;
  readonly #clock: Clock;
  readonly #events: TransportEvents;
  readonly #ended = new AbortController();
  readonly #feeds = new Set<Feed>();
  #token: string | undefined;
  #build: string | undefined;
  #isOver = false;
  /** True if a token in a cookie authenticates the streams. Only a greeting notices its loss. */
  #hasCookieToken = false;
  /** The cookie's user at the greeting. Events are published only as that user, as on a socket. */
  #expectedNames: string[] = [];

  constructor(base: URL, send: typeof fetch, clock: Clock, events: TransportEvents) {
    this.#base = base;
    this.#fetch = send;
    this.#clock = clock;
    this.#events = events;
    queueMicrotask(() => {
      if (!this.#isOver) events.onOpened();
    });
  }

  send(frame: ClientFrame): void {
    if (this.#isOver) return;
    switch (frame.t) {
      case "hello":
        this.#token = frame.token;
        this.#build = frame.build;
        void this.#greet();
        break;
      case "token":
        this.#token = frame.token;
        // A stream ends with the token that it was opened with: each goes on under the fresh one.
        for (const feed of this.#feeds) void this.#read(feed);
        break;
      case "subscribe": {
        // A stream reports its position only with events and heartbeats.
        if (frame.id === POSITION_ID) break;
        const { id, scope, since: cursor, min_gap_ms: minGapMs, inline } = frame;
        const name = scopes.isChannel(scope) ? channelFeedName(frame) : feedOf(scope);
        const place = { id, cursor, minGapMs, inline, startsAlone: frame[OWN_STREAM] };
        const feed = [...this.#feeds].find((each) => each.admits(name, place, scope));
        (feed ?? this.#addFeed(name, false)).add(scope, place);
        break;
      }
      case "unsubscribe":
        for (const feed of this.#feeds) {
          if (feed.remove(frame.scope) && feed.places.size === 0) this.#drop(feed);
        }
        // Deferred, because it would re-enter the caller.
        queueMicrotask(() => this.#emit({ ...frame, t: "ack", resumed: false }));
        break;
      case "publish":
        void this.#publish(frame);
        break;
      case "beat":
        // A stream can't be asked for a sign of life; the server's own heartbeat is one. Where
        // there is no stream, because every scope was refused, there is nothing to be dead.
        if (this.#feeds.size === 0) this.#events.onHeard(this.#clock.now());
        break;
    }
  }

  close(): void {
    this.#isOver = true;
    this.#ended.abort();
    for (const feed of this.#feeds) feed.stop();
    this.#feeds.clear();
  }

  #end(error: TidingsError, delayMs?: number, code = CLOSE_ABNORMAL): void {
    if (this.#isOver) return;
    // With its current position, a shared stream's channels resume on one stream again.
    const cursors = new Map<string, Cursor>();
    for (const feed of this.#feeds) {
      if (!(feed instanceof ChannelFeed && feed.isEstablished)) continue;
      for (const [scope, { cursor }] of feed.places) if (cursor) cursors.set(scope, cursor);
    }
    this.#emit({ t: "beat", cursors });
    if (delayMs !== undefined) this.#emit({ t: "reconnect", delayMs, cursors: new Map() });
    this.close();
    this.#events.onClosed(code, error);
  }

  #emit(frame: Parameters<TransportEvents["onFrame"]>[0]): void {
    if (!this.#isOver) this.#events.onFrame(frame);
  }

  async #greet(): Promise<void> {
    const answer = await this.#request("whoami", {});
    if (!answer) return;
    if (answer.status === 401) return this.#refuseAll(await readRefusal(answer));
    if (answer.status === 429 || answer.status >= 500) {
      return this.#endWith(await readRefusal(answer), answer.status);
    }
    // Anything else is from a proxy, and may never end.
    const isJson = answer.headers.get("Content-Type")?.includes("json");
    const body = isJson ? await readBody(answer) : void answer.body?.cancel().catch(() => {});
    const caller = readWhoami(body);
    this.#hasCookieToken = !this.#token && caller.cookie === "token";
    this.#expectedNames = caller.user ? [caller.user] : [];
    const timeMs = timeOf(answer);
    this.#emit(known({ t: "hello", v: PROTOCOL_VERSION, ...caller, timeMs }));
  }

  async #publish(frame: Extract<ClientFrame, { t: "publish" }>): Promise<void> {
    const { id, event, data, client, exclude, idempotency_key: key } = frame;
    const answer = await this.#request(`channels/${frame.channel}`, {
      method: "POST",
      headers: {
        "Content-Type": "application/json",
        ...(key && { "Idempotency-Key": key }),
        ...expectedUserHeader(this.#token ? [] : this.#expectedNames),
      },
      body: JSON.stringify({ event, data, client, exclude }),
    });
    if (!answer) return;
    if (!answer.ok) return this.#emit({ ...(await readRefusal(answer)), id });
    const body = await readBody(answer);
    this.#emit(
      isFields(body)
        ? known({ t: "ack", id, resumed: false, cursor: parseCursor(body["cursor"]) })
        : readError({ id, code: "connection-lost", message: "unexpected response body" }),
    );
  }

  /** Sends a request; one that gets no answer ends the transport, unless that is over anyway. */
  async #request(path: string, init: RequestInit): Promise<Response | undefined> {
    try {
      const url = new URL(path, this.#base);
      const { signal } = this.#ended;
      const answer = await fetchWithToken(this.#fetch, url, { ...init, signal }, this.#token);
      if (this.#isOver) return undefined;
      this.#events.onHeard(this.#clock.now());
      return answer;
    } catch (cause) {
      const message = `no response from ${this.#base.origin}`;
      this.#end(connectionFailure(message, { cause, fix: UNREACHABLE_FIX }));
      return undefined;
    }
  }

  #addFeed(name: string, isAlone: boolean): Feed {
    const open = () => void this.#read(feed);
    const Kind = scopes.isChannel(name) ? ChannelFeed : Feed;
    const feed: Feed = new Kind(name, isAlone, open, (frame) => this.#emit(frame));
    this.#feeds.add(feed);
    // Deferred, so that it follows the unsubscribes of the same render.
    queueMicrotask(() => mergeChannelFeeds(this.#feeds));
    return feed;
  }

  /** Opens the stream of a feed and reads it to its end. */
  async #read(feed: Feed): Promise<void> {
    const signal = feed.restart();
    feed.heardAt = this.#clock.now();
    try {
      const headers = { Accept: "text/event-stream" };
      const url = feed.address(this.#base);
      if (this.#build) url.searchParams.set("build", this.#build);
      const answer = await fetchWithToken(this.#fetch, url, { headers, signal }, this.#token);
      if (signal.aborted) return;
      if (!isStream(answer)) return await this.#handleRefusal(feed, answer, signal);
      feed.handleOpened(answer.headers.get("Tidings-Cursor"));
      await this.#readBody(feed, answer, signal);
    } catch (cause) {
      if (!signal.aborted) this.#end(connectionFailure("event stream failed", { cause }));
    }
  }

  async #readBody(feed: Feed, answer: Response, signal: AbortSignal): Promise<void> {
    // A snapshot or a channel's complete records are one event, and the server limits their size.
    const hasRows = scopes.isQuery(feed.name) || scopes.isChannel(feed.name);
    const parser = new EventStreamParser(hasRows ? Infinity : undefined);
    const decoder = new TextDecoder();
    const reader = answer.body!.getReader();
    for (;;) {
      const { done, value } = await reader.read();
      if (signal.aborted) return;
      if (done) break;
      feed.heardAt = this.#clock.now();
      this.#events.onHeard(Math.min(...[...this.#feeds].map((each) => each.heardAt)));
      const isNew = feed instanceof ChannelFeed && !feed.isEstablished;
      for (const event of parser.push(decoder.decode(value, { stream: true }))) {
        if (!this.#dispatch(feed, event, parser) || signal.aborted) return;
      }
      if (isNew) mergeChannelFeeds(this.#feeds);
    }
    this.#end(connectionFailure("event stream ended"), parser.retryMs);
  }

  /** False if the stream is over by this event. */
  #dispatch(feed: Feed, event: StreamEvent, parser: EventStreamParser): boolean {
    if (event.event === "update-available") {
      const frame = decode(event.data ?? "");
      if (frame) this.#emit(frame);
      return true;
    }
    if (!["closing", "ended", "error"].includes(event.event)) {
      feed.handleEvent(event);
      return true;
    }
    const fields = fieldsOf(parseJson(event.data));
    const error = readError(fields);
    const isRevoked = error.code === "unauthorized" || fields["reason"] === "revoked";
    if (this.#hasCookieToken && isRevoked) {
      this.#end(connectionFailure("the server closed the event stream", { detail: "revoked" }));
      return false;
    }
    if (event.event === "ended") this.#endScopes(feed, fields);
    else if (event.event === "error" && error.ended && error.scope !== undefined) this.#emit(error);
    else {
      this.#handleClosing(feed, fields, error.retryAfterMs ?? parser.retryMs);
      return false;
    }
    return true;
  }

  /** Ends the subscriptions that an `ended` event names. The stream closes next. */
  #endScopes(feed: Feed, fields: Fields): void {
    if (feed instanceof ChannelFeed) feed.mayReopen = true;
    for (const scope of feed.concerned(fields)) {
      const id = feed.activePlace(scope)?.id;
      if (id === undefined) continue;
      // Not `remove`, which may reopen the stream before its other `ended` events are read.
      feed.places.delete(scope);
      this.#emit({ ...readError(fields), id, scope, ended: true });
    }
    if (feed.places.size === 0) this.#drop(feed);
  }

  #handleClosing(feed: Feed, fields: Fields, delayMs: number | undefined): void {
    const { reason } = fields;
    if (reason === "finished") return void this.#drop(feed);
    if (reason === "revoked" && feed instanceof ChannelFeed && feed.mayReopen) {
      // The new request continues the remaining channels, or is refused with the reason.
      feed.mayReopen = false;
      return feed.reopen();
    }
    const cause =
      fields["error"] ?? fields["cause"] ?? (reason === "failed" && { code: "query-failed" });
    if (!isFields(cause)) {
      const detail = typeof reason === "string" ? reason : undefined;
      const error = connectionFailure("the server closed the event stream", { detail });
      return this.#end(error, delayMs);
    }
    const error = readError(cause);
    if (isOwnError(feed, error)) this.#endFeed(feed, error, true);
    else this.#endWith({ ...error, ...known({ retryAfterMs: delayMs }) });
  }

  async #handleRefusal(feed: Feed, answer: Response, signal: AbortSignal): Promise<void> {
    const error = await readRefusal(answer);
    if (signal.aborted) return;
    if (answer.status === 401) return this.#refuseAll(error);
    const retry = !FINAL_STATUSES.includes(answer.status);
    if (retry && !isOwnError(feed, error)) return this.#endWith(error, answer.status);
    this.#endFeed(feed, error, retry);
  }

  /** Ends one stream's subscriptions without interrupting the other streams. */
  #endFeed(feed: Feed, error: ErrorFrame, retry: boolean): void {
    const places = this.#drop(feed);
    if (places.length > 1) return this.#split(feed, places);
    for (const [scope, { id }] of places) {
      this.#emit({ ...error, id, scope, retry, ended: true });
    }
  }

  /** Finds the refused scopes. Channels are bisected, because there can be many of them. */
  #split(refused: Feed, places: [string, Place][]): void {
    const isChannels = refused instanceof ChannelFeed;
    const size = isChannels ? Math.ceil(places.length / 2) : 1;
    // If the merge itself was refused, merging the parts again would repeat that forever.
    const isAlone = !isChannels || refused.isAlone || refused.isMerging;
    while (places.length > 0) {
      const feed = this.#addFeed(refused.name, isAlone);
      for (const [scope, place] of places.splice(0, size)) feed.add(scope, place);
    }
  }

  /** Closes a feed and returns its subscriptions. */
  #drop(feed: Feed): [string, Place][] {
    const places = [...feed.places];
    feed.places.clear();
    feed.stop();
    this.#feeds.delete(feed);
    return places;
  }

  #refuseAll(error: ErrorFrame): void {
    this.#emit(error);
    this.#endWith(error, 401, CLOSE_REFUSED);
  }

  /** Ends the transport because of an error from the server or a proxy. */
  #endWith(error: ErrorFrame, status?: number, code?: number): void {
    const message = `the server returned ${status ? `HTTP ${status}` : "an error"}`;
    const details = { detail: `${error.code}: ${error.message}`, fix: error.fix, cause: error.cause };
    this.#end(connectionFailure(message, details), error.retryAfterMs, code);
  }
}

/** True if a temporary error concerns the feed's subscriptions and not the whole connection. */
function isOwnError({ name }: Feed, { code }: ErrorFrame): boolean {
  return scopes.isQuery(name) || (scopes.isChannel(name) && SUBSCRIPTION_CODES.includes(code));
}

function isStream(answer: Response): boolean {
  const type = answer.headers.get("Content-Type") ?? "";
  return answer.status === 200 && answer.body !== null && type.startsWith("text/event-stream");
}
