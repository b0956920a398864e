/** Sends mutations one at a time, and shows their optimistic edits until the lists include them. */

import type { Cursor } from "../core/cursor.js";
import { badRequest, TidingsError } from "../core/errors.js";
import { jsonOf } from "../core/limits.js";
import { randomId } from "../core/random-id.js";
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
  /** A position at or after the commit; null if the server's change stream is down. */
  readonly cursor: Cursor | null;
  readonly records: ChangedRecords;
  /** The response of an HTTP action. */
  readonly result?: unknown;
}

export class Mutations {
  /** Mutations without a response yet. */
  pending = 0;
  readonly #host: Host;
  readonly #deadlines = new Map<Write, number>();
  #last: Promise<unknown> = Promise.resolve();
  #controller = new AbortController();
  #cancelTimer: (() => void) | undefined;

  constructor(host: Host) {
    this.#host = host;
  }

  async run<P>(
    name: string,
    params: P,
    { local, conflict }: MutationOptions<P> = {},
  ): Promise<MutationResult> {
    if (typeof conflict === "string" && conflict !== "server-wins") {
      const message = 'conflict must be "server-wins", { lastWriteWins: COLUMN } or a function';
      throw badRequest(message);
    }
    const body = jsonOf("params", params) ?? "{}";
    const write: Write = { local: (tx) => local?.(tx, params), conflict, edits: [] };
    const result = this.enqueue(name, body, write);
    // A merge function takes the place of replaying, and needs the row that the user saw.
    if (typeof conflict === "function") write.local = undefined;
    return result;
  }

  /** Rolls back and rejects every pending mutation. */
  abort(error: TidingsError): void {
    this.#controller.abort(error);
    this.#controller = new AbortController();
    this.#host.records.writes.clear();
  }

  /** Shows a write, and sends it after all earlier ones. */
  protected enqueue(name: string, body: string, write: Write): Promise<MutationResult> {
    const { signal } = this.#controller;
    const send = () => this.#send(name, body, write, signal);
    const result = this.#last.then(send, send);
    this.#last = result;
    this.pending += 1;
    this.#host.records.writes.add(write);
    this.#host.commit();
    return result;
  }

  /** Keeps showing a committed write until the lists include it. */
  protected confirm(write: Write, result: MutationResult): void {
    const { link, records } = this.#host;
    records.confirm(write, result.cursor, result.records);
    this.#deadlines.set(write, link.clock.now() + CONFIRM_MS);
    this.#cancelTimer ??= link.clock.schedule(0, () => this.#poll());
  }

  async #send(
    name: string,
    body: string,
    write: Write,
    signal: AbortSignal,
  ): Promise<MutationResult> {
    const { link, records } = this.#host;
    // From now on any frame may include this write, and running `local` again would double it.
    write.local = undefined;
    try {
      const result = await postMutation(link, name, body, randomId(), signal);
      this.confirm(write, result);
      return result;
    } catch (error) {
      records.writes.delete(write);
      throw error;
    } finally {
      this.pending -= 1;
      this.#host.commit();
    }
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
    for (const { scope } of records.lagging().slice(0, POLL_LISTS_MAX)) link.requestPosition(scope);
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
