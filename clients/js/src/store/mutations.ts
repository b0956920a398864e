/** Sends mutations one at a time, and shows their optimistic edits until the lists include them. */

import { createAbortController } from "../core/abort.js";
import type { Cursor } from "../core/cursor.js";
import { after } from "../core/deadline.js";
import { badRequest, TidingsError } from "../core/errors.js";
import { jsonOf } from "../core/limits.js";
import { randomId } from "../core/random-id.js";
import { isQuery } from "../core/scope.js";
import { CONFIRM_MS, POLL_LISTS_MAX, POLL_MS } from "../core/timeouts.js";
import type { Conflict, Transaction } from "./draft.js";
import { type Requester, request } from "./http.js";
import type { ChangedRecords, Write } from "./records.js";
import type { Host } from "./resource.js";

export interface MutationOptions<P> {
  /** Predicts the mutation's effect. It may run many times, so it must be pure and synchronous. */
  local?: (tx: Transaction, params: P) => void;
  conflict?: Conflict;
}

export interface MutationResult {
  /** A position at or after the commit; null for a function, or if the change stream is down. */
  readonly cursor: Cursor | null;
  readonly records: ChangedRecords;
  /** The response of an HTTP action. */
  readonly result?: unknown;
}

/** The result of a mutation whose function returns `T`. */
export interface FunctionResult<T> extends MutationResult {
  readonly result: Awaited<T>;
}

export class Mutations {
  /** The writes in an offline store's queue. */
  protected queued = 0;
  #running = 0;
  readonly #host: Host;
  readonly #deadlines = new Map<Write, number>();
  #last: Promise<unknown> = Promise.resolve();
  #controller = createAbortController();
  #cancelTimer: (() => void) | undefined;

  constructor(host: Host) {
    this.#host = host;
  }

  /** The number of mutations without a response yet. */
  get pending(): number {
    return this.queued + this.#running;
  }

  /** `mutation` is the name of a declared one, or the page's own function. */
  async run<P>(
    mutation: string | ((params: P) => unknown),
    params: P,
    { local, conflict }: MutationOptions<P> = {},
  ): Promise<MutationResult> {
    if (typeof conflict === "string" && conflict !== "server-wins") {
      const message = 'conflict must be "server-wins", { lastWriteWins: COLUMN } or a function';
      throw badRequest(message);
    }
    const write: Write = { local: (tx) => local?.(tx, params), conflict, edits: [], onMiss };
    const result =
      typeof mutation === "function"
        ? this.#enqueueCall(() => mutation(params), write)
        : this.enqueue(mutation, jsonOf("params", params) ?? "{}", write);
    // A merge function takes the place of replaying, and needs the row that the user saw.
    if (typeof conflict === "function") write.local = undefined;
    return result;
  }

  /** Rolls back and rejects every pending mutation. */
  abort(error: TidingsError): void {
    this.#controller.abort(error);
    this.#controller = createAbortController();
    this.#host.records.writes.clear();
  }

  /** Shows a write, and sends it after all earlier ones. */
  protected enqueue(name: string, body: string, write: Write): Promise<MutationResult> {
    return this.#schedule(write, async (signal) => {
      const result = await postMutation(this.#host.link, name, body, randomId(), signal);
      this.confirm(write, result);
      return result;
    });
  }

  /** Keeps showing a committed write until the lists include it. */
  protected confirm(write: Write, result: MutationResult): void {
    const { link, records } = this.#host;
    records.confirm(write, result.cursor, result.records);
    this.#deadlines.set(write, link.clock.now() + CONFIRM_MS);
    this.#cancelTimer ??= link.clock.schedule(0, () => this.#poll());
  }

  /** A function cannot be stored or repeated, so it bypasses the queue of an offline store. */
  #enqueueCall(call: () => unknown, write: Write): Promise<MutationResult> {
    write.isFunction = true;
    return this.#schedule(write, async (signal, release) => {
      signal.throwIfAborted();
      // The function may never return, or may itself await a later mutation.
      const cancel = after(this.#host.link.clock, CONFIRM_MS, signal, release);
      try {
        const result = { cursor: null, records: {}, result: await call() };
        signal.throwIfAborted();
        this.confirm(write, result);
        if (write.edits.length > 0) void this.#locate(write, signal);
        return result;
      } finally {
        cancel();
      }
    });
  }

  /** Shows a write, and sends it once the previous one has settled or called `release`. */
  #schedule(
    write: Write,
    send: (signal: AbortSignal, release: () => void) => Promise<MutationResult>,
  ): Promise<MutationResult> {
    const { records } = this.#host;
    const { signal } = this.#controller;
    const previous = this.#last;
    let release: () => void;
    this.#last = new Promise<void>((resolve) => {
      release = resolve;
    });
    this.#running += 1;
    records.writes.add(write);
    this.#host.commit();
    return previous.then(async () => {
      // From now on any frame may include this write, and running `local` again would double it.
      write.local = undefined;
      try {
        return await send(signal, release);
      } catch (error) {
        records.writes.delete(write);
        throw error;
      } finally {
        release();
        this.#running -= 1;
        this.#host.commit();
      }
    });
  }

  /**
   * Asks for a position that includes a function's write. Without one, as from an older server,
   * its edits stay until they make no difference or time out.
   */
  async #locate(write: Write, signal: AbortSignal): Promise<void> {
    const { link, records } = this.#host;
    // Any query proves that the caller may ask. A handle can be long, so take the shortest.
    const [scope] = [...records.lists]
      .filter((list) => list.seq > 0 && isQuery(list.scope))
      .map((list) => (list.handle ?? list).scope)
      .sort((a, b) => a.length - b.length);
    if (!scope) return;
    const path = `cursor?scope=${encodeURIComponent(scope)}`;
    const body = await request<MutationResult>(link, path, signal).catch(() => undefined);
    if (!records.writes.has(write)) return;
    if (body) records.confirm(write, body.cursor);
    for (const list of records.edited()) list.reload?.();
    this.#host.commit();
  }

  /** A list that a write did not change gets no patch, so its position has to be requested. */
  #poll(): void {
    const { link, records } = this.#host;
    for (const [write, deadline] of this.#deadlines) {
      if (link.clock.now() >= deadline && records.writes.delete(write)) {
        this.#host.commit();
        link.report(
          new TidingsError("timeout", "a committed write did not reach its lists in 10 s"),
        );
      }
      if (!records.writes.has(write)) this.#deadlines.delete(write);
    }
    this.#cancelTimer = undefined;
    if (this.#deadlines.size === 0) return;
    this.#cancelTimer = link.clock.schedule(POLL_MS, () => this.#poll());
    const lagging = records
      .edited()
      .filter(({ scope, seq }) => seq < records.writtenSeq && isQuery(scope));
    for (const { scope, handle } of lagging.slice(0, POLL_LISTS_MAX)) {
      if (handle) handle.requestPosition();
      else link.requestPosition(scope);
    }
  }
}

declare const process: { env: { NODE_ENV?: string } };

/** Bundlers replace `process.env.NODE_ENV`, and drop the warning from a production build. */
function onMiss(edit: string): void {
  try {
    if (process.env.NODE_ENV === "production") return;
    console.warn(
      `tidings: the optimistic ${edit} matches nothing. Check the entity or table name, the key ` +
        "and the column names, and that an open list selects the record's primary key.",
    );
  } catch {
    // Without a bundler, a browser has no `process`.
  }
}

/** Calls a mutation with the idempotency key `key`. Rejects if `signal` has aborted meanwhile. */
export async function postMutation(
  link: Requester,
  name: string,
  body: string,
  key: string,
  signal: AbortSignal,
  retriesMax?: number,
): Promise<MutationResult> {
  const result = await request<MutationResult>(
    link,
    `mutations/${encodeURIComponent(name)}`,
    signal,
    {
      method: "POST",
      headers: { "Content-Type": "application/json", "Idempotency-Key": key },
      body,
    },
    retriesMax,
  );
  signal.throwIfAborted();
  return result;
}
