/**
 * Shows the edits of a committed write until its lists include it, however long an outage lasts.
 *
 *     0 s    Tidings stops, and the list becomes stale
 *     5 s    a Server Action commits; its position is unknown, and its edit stays
 *     60 s   the list is live again, and `/v1/cursor` returns 12
 *     60 s   the list reaches 12, so its own rows replace the edit
 *
 * A list that is up to date gets `CONFIRM_MS` to reach a write. That bounds a wrong prediction
 * where no position can be requested. A list on a silent connection is not known to be up to date.
 * A page loads this module with its first committed write.
 */

import type { Cursor } from "../connection/cursor.js";
import { TidingsError } from "../connection/errors.js";
import { request } from "../connection/request.js";
import { isQuery } from "../connection/scope.js";
import type { List } from "./draft.js";
import { CONFIRM_MS } from "./mutations.js";
import type { Records, Write } from "./records.js";
import type { Host } from "./resource.js";
import { equal } from "./rows.js";

/** Together these allow 40 position requests per second; the server's default limit is 64. */
const POLL_MS = 200;
const POLL_LISTS_MAX = 8;
/** A WebSocket that works responds to several of those requests in this time. */
const SILENCE_MS = 1_000;

const byHost = new WeakMap<Host, Confirmations>();

/** Takes over a write that has committed. `signal` aborts when the user changes. */
export function followWrite(host: Host, write: Write, signal: AbortSignal): void {
  const confirmations = byHost.get(host) ?? new Confirmations(host);
  byHost.set(host, confirmations);
  if (!signal.aborted) confirmations.add(write, signal);
}

class Confirmations {
  readonly #host: Host;
  readonly #deadlines = new Map<Write, number>();
  /** The writes whose position must still be requested. */
  readonly #unlocated = new Set<Write>();
  /** The last read of each list that the ORM has read during an outage. */
  readonly #rereads = new WeakMap<List, Promise<void>>();
  #signal!: AbortSignal;
  #isLocating = false;
  #cancelTimer: (() => void) | undefined;

  constructor(host: Host) {
    this.#host = host;
  }

  add(write: Write, signal: AbortSignal): void {
    const { link, records } = this.#host;
    this.#signal = signal;
    for (const list of records.lists) if (list.handle?.reread) this.#reread(list, write);
    if (write.edits.length === 0) return;
    write.isKept = this.#isDisconnected;
    this.#deadlines.set(write, link.clock.now() + CONFIRM_MS);
    if (write.seq === Infinity) this.#unlocated.add(write);
    void this.#locate();
    this.#cancelTimer ??= link.clock.schedule(0, () => this.#poll());
  }

  get #isDisconnected(): boolean {
    return !!this.#host.link.lastError?.retry;
  }

  /** True if a list can take any time, and would show its old rows again without the edits. */
  get #isDelayed(): boolean {
    const lists = editedLists(this.#host.records);
    return this.#isDisconnected || lists.some((list) => list.lagging || list.status === "stale");
  }

  /** Such a list has no position. The reads run in order, so the next rows include `write`. */
  #reread(list: List, write: Write): void {
    const read = () => {
      const { ids } = list.synced;
      const isBehind = (other: List) => other.scope !== list.scope || other.synced.ids === ids;
      write.edits = write.edits.map((edit) => ({
        ...edit,
        selects: (other) => isBehind(other) && edit.selects(other),
      }));
      return list.handle?.reread?.();
    };
    this.#rereads.set(list, Promise.resolve(this.#rereads.get(list)).then(read));
  }

  /**
   * Requests a position that includes the writes without one. If the server has none, their
   * edits stay until they make no difference or time out.
   */
  async #locate(): Promise<void> {
    const { link, records } = this.#host;
    const writes = [...this.#unlocated];
    if (writes.length === 0 || this.#isLocating || this.#isDisconnected) return;
    // Any query proves that the caller may ask. A handle can be long, so take the shortest.
    const [scope] = [...records.lists]
      .filter((list) => list.seq > 0 && list.status !== "stale" && isQuery(list.scope))
      .map((list) => (list.handle ?? list).scope)
      .sort((a, b) => a.length - b.length);
    if (!scope) return;
    this.#isLocating = true;
    const path = `cursor?scope=${encodeURIComponent(scope)}`;
    const { cursor, retry } = await request<{ cursor?: Cursor; retry?: boolean }>(
      link,
      path,
      this.#signal,
    ).catch((error: TidingsError) => ({ cursor: undefined, retry: error.retry }));
    this.#isLocating = false;
    if (retry && this.#isDelayed) return;
    for (const write of writes) this.#unlocated.delete(write);
    const shown = writes.filter((write) => records.writes.has(write));
    if (retry || shown.length === 0) return;
    if (cursor) for (const write of shown) records.confirm(write, cursor);
    for (const list of editedLists(records)) list.reload?.();
    this.#host.commit();
  }

  /** A list that a write did not change gets no patch, so its position has to be requested. */
  #poll(): void {
    const { link, records } = this.#host;
    this.#expire();
    this.#cancelTimer = undefined;
    if (this.#deadlines.size === 0) return;
    this.#cancelTimer = link.clock.schedule(POLL_MS, () => this.#poll());
    void this.#locate();
    const behind = editedLists(records).filter(
      ({ scope, seq }) => seq < records.writtenSeq && isQuery(scope),
    );
    for (const { scope, handle } of behind.slice(0, POLL_LISTS_MAX)) {
      if (handle) handle.requestPosition();
      else link.requestPosition(scope);
    }
  }

  #expire(): void {
    const { link, records } = this.#host;
    const now = link.clock.now();
    const isDelayed = this.#isDelayed;
    for (const [write, deadline] of this.#deadlines) {
      const wasKept = write.isKept;
      write.isKept = this.#isDisconnected;
      if (wasKept && !write.isKept) this.#host.commit();
      const isSilent =
        link.phase === "live" && link.heardAt < deadline - SILENCE_MS && write.seq !== Infinity;
      // A server that hangs does not respond, and the link notices that only after 30 s.
      const isLocating = this.#isLocating && this.#unlocated.has(write);
      if (isDelayed || isLocating || records.mayArriveWithout(write)) {
        this.#deadlines.set(write, now + CONFIRM_MS);
      } else if (now >= deadline && !isSilent && records.writes.delete(write)) {
        this.#host.commit();
        link.report(
          new TidingsError("timeout", "a committed write did not reach its lists in 10 s"),
        );
      }
      if (records.writes.has(write)) continue;
      this.#deadlines.delete(write);
      this.#unlocated.delete(write);
    }
  }
}

/** The lists that show edits, oldest first. */
function editedLists(records: Records): List[] {
  return [...records.lists]
    .filter((list) => !equal(records.rows(list), list.synced.rows))
    .sort((a, b) => a.seq - b.seq);
}
