/** One feed's stream: the scopes on it, where each stands, and its events as protocol frames. */

import { epochOf, isBefore, isCovered, parse as parseCursor, type Cursor } from "../cursor.js";
import type { StreamEvent } from "./event-stream.js";
import {
  fieldsOf,
  known,
  malformedGap,
  parseJson,
  readEvent,
  readFrame,
  type Fields,
  type ServerFrame,
} from "../frames.js";
import { isChannel } from "../scope.js";
import { catchUpOf } from "./sse-scopes.js";

/** Set by `changes.ts`. */
export const changeEvents: {
  covers?(scope: string, name: unknown): boolean;
  read?(event: string, scope: string, fields: Fields): ServerFrame | undefined;
} = {};

/** A scope's place on a stream. */
export interface Place {
  /** The id of the subscribe that is answered. */
  readonly id: string;
  cursor: Cursor | undefined;
  readonly minGapMs?: number | undefined;
  readonly inline?: boolean | undefined;
  /** True if it must not share its first request with other scopes. */
  readonly startsAlone?: boolean | undefined;
  isAnswered?: boolean;
}

/** See the module. The reading of the stream itself is its owner's. */
export class Feed {
  readonly name: string;
  /** True if no other scope may join: its scope was refused among others and is tried alone. */
  readonly isAlone: boolean;
  readonly places = new Map<string, Place>();
  readonly #open: () => void;
  readonly #emit: (frame: ServerFrame) => void;
  /** The subscriptions that the current stream was requested for. */
  protected requested = new Map<string, Place>();
  #stream: AbortController | undefined;
  #isOpening = false;
  /** When this stream was last heard; one that was never begun holds nobody back. */
  heardAt = Infinity;

  constructor(
    name: string,
    isAlone: boolean,
    open: () => void,
    emit: (frame: ServerFrame) => void,
  ) {
    this.name = name;
    this.isAlone = isAlone;
    this.#open = open;
    this.#emit = emit;
  }

  /** True if a scope of feed `name` that stands at `since` can share this stream's one position. */
  admits(name: string, { cursor: since }: Place, _scope: string): boolean {
    if (this.isAlone || name !== this.name) return false;
    const oldest = this.oldest();
    return since === undefined || oldest === undefined || epochOf(since) === epochOf(oldest);
  }

  /** Adds a scope; the stream is opened again once for all that are added together. */
  add(scope: string, place: Place): void {
    this.places.set(scope, { ...place });
    this.reopen();
  }

  /** Opens the stream again in a microtask, unless the feed is empty by then. */
  reopen(): void {
    if (this.#isOpening) return;
    this.#isOpening = true;
    queueMicrotask(() => {
      this.#isOpening = false;
      if (this.places.size > 0) this.#open();
    });
  }

  /** Takes a scope off. The stream stays as it is: what still comes for the scope is dropped. */
  remove(scope: string): boolean {
    return this.places.delete(scope);
  }

  /** Ends the stream there is; the signal returned ends the next one. */
  restart(): AbortSignal {
    this.stop();
    this.requested = new Map(this.places);
    this.#stream = new AbortController();
    return this.#stream.signal;
  }

  stop(): void {
    this.#stream?.abort();
    this.heardAt = Infinity;
  }

  /** Where to read all scopes from their oldest position on. */
  address(base: URL): URL {
    const url = new URL("watch", base);
    for (const [scope, { inline }] of this.places) {
      url.searchParams.append("scope", scope);
      if (inline) url.searchParams.set("inline", "true");
    }
    const since = this.oldest();
    if (since) url.searchParams.set("since", since);
    const minGapMs = Math.min(...[...this.places.values()].map((place) => place.minGapMs ?? 0));
    if (minGapMs > 0) url.searchParams.set("min_gap_ms", String(minGapMs));
    return url;
  }

  /** Without a position, a response proves nothing yet: a temporary error is a stream too. */
  handleOpened(position: string | null): void {
    const cursor = parseCursor(position);
    if (!cursor) return;
    for (const [scope, place] of this.#active()) this.#answer(scope, place, cursor, {});
  }

  handleEvent(event: StreamEvent): void {
    const cursor = parseCursor(event.id);
    const fields = fieldsOf(parseJson(event.data));
    // A subscription without a position is answered only where it would not be lost by a cut:
    // at the first sign of where the stream stands.
    for (const [scope, place] of this.#active()) this.#answer(scope, place, cursor, fields);
    if (event.data === undefined || (event.event === "beat" && !fields.scope)) {
      return this.#emit({ t: "beat", cursors: cursor ? this.advance(cursor) : new Map() });
    }
    for (const scope of this.concerned(fields)) {
      const frame = frameOf(event.event, scope, fields, cursor);
      if (frame) this.deliver(frame, scope, fields);
    }
  }

  protected deliver(frame: ServerFrame, scope: string, _fields: Fields): void {
    const place = this.activePlace(scope);
    if (!place) return;
    this.#emit(frame);
    if ("cursor" in frame && frame.cursor) place.cursor = frame.cursor;
  }

  /** The subscription of `scope`, if the current stream was requested for it. */
  activePlace(scope: string): Place | undefined {
    const place = this.places.get(scope);
    return place === this.requested.get(scope) ? place : undefined;
  }

  /** Subscriptions served by the current stream. One added since must wait for its own replay. */
  *#active(): Iterable<[string, Place]> {
    for (const [scope, place] of this.requested) if (this.activePlace(scope)) yield [scope, place];
  }

  #answer(scope: string, place: Place, head: Cursor | undefined, opening: Fields): void {
    if (place.isAnswered) return;
    place.isAnswered = true;
    const since = place.cursor;
    const resumed = !!since && !(isChannel(scope) && head && epochOf(since) !== epochOf(head));
    place.cursor ??= head;
    const cursor = resumed ? place.cursor : head;
    // A gap starts the read itself, after the delay that it asks for.
    const catchUp = resumed && opening.op === "gap" ? undefined : catchUpOf(scope, opening);
    this.#emit(known({ t: "ack", id: place.id, scope, resumed, cursor, catchUp }));
  }

  /** Moves the subscriptions that are behind `cursor` to it. Returns it for each active scope. */
  protected advance(cursor: Cursor): Map<string, Cursor> {
    const cursors = new Map<string, Cursor>();
    for (const [scope, place] of this.#active()) {
      if (!isCovered(cursor, place.cursor)) place.cursor = cursor;
      cursors.set(scope, cursor);
    }
    return cursors;
  }

  /**
   * The scopes an event is for. A change comes once and names one scope, but is for every scope
   * that it lies in. What is not spelled as we asked goes to all: none is worse.
   */
  concerned({ scope: named, name }: Fields): string[] {
    const all = [...this.requested.keys()];
    if (typeof named !== "string" || !this.requested.has(named)) return all;
    return all.filter((scope) => scope === named || changeEvents.covers?.(scope, name));
  }

  protected oldest(): Cursor | undefined {
    let oldest: Cursor | undefined;
    for (const { cursor } of this.places.values()) {
      if (!oldest || isBefore(cursor, oldest)) oldest = cursor;
    }
    return oldest;
  }
}

function frameOf(
  event: string,
  scope: string,
  fields: Fields,
  id: Cursor | undefined,
): ServerFrame | undefined {
  if (event === "event") {
    const one = readEvent(fields);
    if (!one) return malformedGap(scope);
    return known({ t: "events", scope, events: [one], cursor: one.cursor });
  }
  if (["gap", "presence", "snapshot", "patch", "records", "beat"].includes(event)) {
    const frame = { cursor: id, ...fields, t: event, scope, sse: true };
    return readFrame(frame, malformedGap(scope));
  }
  return changeEvents.read?.(event, scope, fields);
}
