/** Sends mutations one at a time, and shows their optimistic edits until the lists include them. */

import type { Cursor } from "../connection/cursor.js";
import { after } from "../connection/deadline.js";
import { badRequest } from "../connection/errors.js";
import { expectedUserHeader } from "../connection/expected-user.js";
import { randomId } from "../connection/random-id.js";
import { type Requester, request } from "../connection/request.js";
import { withMissWarnings } from "./misses.js";
import type { ChangedRecords, Write } from "./records.js";
import { encodeParams } from "./refs.js";
import type { Host, MutationOptions } from "./resource.js";

/** How long a confirmed write stays on a list that has not reached its position. */
export const CONFIRM_MS = 10_000;

export interface MutationResult<T = unknown> {
  /** A position at or after the commit; null for a function, or if the change stream is down. */
  readonly cursor: Cursor | null;
  readonly records: ChangedRecords;
  /** What the backend's mutation has returned, or the response of an HTTP action. */
  readonly result: T;
}

/** The result of a mutation whose function returns `T`. */
export type FunctionResult<T> = MutationResult<Awaited<T>>;

/** Takes over a write that has committed. `signal` aborts when the user changes. */
export type FollowWrite = (host: Host, write: Write, signal: AbortSignal) => void;

export abstract class Mutations {
  protected readonly host: Host;
  #running = 0;
  readonly #follow: FollowWrite;
  #last: Promise<unknown> = Promise.resolve();

  constructor(host: Host, follow: FollowWrite) {
    this.host = host;
    this.#follow = follow;
  }

  /** The number of mutations without a response yet. */
  get pending(): number {
    return this.#running;
  }

  /** Resolves when `pending` includes the writes of earlier visits. */
  async restored(): Promise<void> {}

  /** `mutation` is a name, or the page's own function. */
  async run<P>(
    mutation: string | ((params: P) => unknown),
    params: P,
    options?: MutationOptions<P>,
  ): Promise<MutationResult> {
    const registered = this.host.backend?.optionsOf(`${mutation}`);
    const { local, conflict, group } = { ...registered, ...options };
    if (typeof conflict === "string" && conflict !== "server-wins") {
      throw badRequest('conflict must be "server-wins", { lastWriteWins: COLUMN } or a function');
    }
    const predict = withMissWarnings((tx) => local?.(tx, params));
    const write: Write = { local: predict, conflict, group: group?.(params), edits: [] };
    const result =
      typeof mutation === "function"
        ? this.#enqueueCall(() => mutation(params), write)
        : this.enqueue(mutation, encodeParams(mutation, params) ?? "{}", write);
    // A merge function takes the place of replaying, and needs the row that the user saw.
    if (typeof conflict === "function") write.local = undefined;
    return result;
  }

  /** The user has changed or the store is closed, which has aborted every pending mutation. */
  abstract rollBack(): void;

  /** Shows a write, and sends it after all earlier ones. */
  protected abstract enqueue(name: string, body: string, write: Write): Promise<MutationResult>;

  /** Keeps showing a committed write until the lists include it. */
  protected confirm(write: Write, result: MutationResult): void {
    this.host.records.confirm(write, result.cursor, result.records);
    this.#follow(this.host, write, this.host.link.owner.current.signal);
  }

  /** A function cannot be stored or repeated, so it bypasses the queue of an offline store. */
  #enqueueCall(call: () => unknown, write: Write): Promise<MutationResult> {
    write.isFunction = true;
    return this.schedule(write, async (signal, release) => {
      signal.throwIfAborted();
      // The function may never return, or may itself await a later mutation.
      const cancel = after(this.host.link.clock, CONFIRM_MS, signal, release);
      try {
        const result = { cursor: null, records: {}, result: await call() };
        signal.throwIfAborted();
        this.confirm(write, result);
        return result;
      } finally {
        cancel();
      }
    });
  }

  /** Shows a write, and sends it once the previous one has settled or called `release`. */
  protected schedule(
    write: Write,
    send: (signal: AbortSignal, release: () => void) => Promise<MutationResult>,
  ): Promise<MutationResult> {
    const { link, records } = this.host;
    const { signal } = link.owner.current;
    const previous = this.#last;
    let release: () => void;
    this.#last = new Promise<void>((resolve) => {
      release = resolve;
    });
    this.#running += 1;
    records.writes.add(write);
    this.host.commit();
    return previous.then(async () => {
      // From now on any frame may include this write, and running `local` again would double it.
      write.local = undefined;
      try {
        if (write.error) throw write.error;
        return await send(signal, release);
      } catch (error) {
        records.writes.delete(write);
        for (const later of records.writes) {
          if (write.group && later.group === write.group) later.error = error;
        }
        throw error;
      } finally {
        release();
        this.#running -= 1;
        this.host.commit();
      }
    });
  }
}

/** The mutations of a store without offline storage, which are kept only in memory. */
export class DirectMutations extends Mutations {
  override rollBack(): void {
    this.host.records.writes.clear();
  }

  protected override enqueue(name: string, body: string, write: Write): Promise<MutationResult> {
    const { link } = this.host;
    const names = link.owner.expectedNames;
    return this.schedule(write, async (signal) => {
      // The server may have named the user while the write was waiting.
      const expected = expectedUserHeader(names.length > 0 ? names : link.owner.expectedNames);
      const headers = { "Idempotency-Key": randomId(), ...expected };
      const result = await postMutation(link, name, body, headers, signal);
      this.confirm(write, result);
      return result;
    });
  }
}

/** Calls a mutation. `headers` has its idempotency key. Rejects if `signal` aborts meanwhile. */
export async function postMutation(
  link: Requester,
  name: string,
  body: string,
  headers: Record<string, string>,
  signal: AbortSignal,
  retriesMax?: number,
): Promise<MutationResult> {
  const result = await request<MutationResult>(
    link,
    `mutations/${encodeURIComponent(name)}`,
    signal,
    {
      method: "POST",
      headers: { "Content-Type": "application/json", ...headers },
      body,
    },
    retriesMax,
  );
  signal.throwIfAborted();
  return result;
}
