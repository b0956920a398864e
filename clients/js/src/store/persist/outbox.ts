/**
 * The queue of writes that the server has not confirmed, shared by a user's tabs.
 *
 * A write is stored before its first attempt. Every tab keeps a copy of the queue, shows its
 * optimistic edits, and announces its changes to the others. Storage is authoritative where it
 * works. Where it does not, a write is accepted only while it can be sent at once. {@link Sender}
 * empties the queue, and {@link CommittedWrites} takes over the writes that have committed.
 */

import { queueFull, TidingsError, userChanged } from "../../connection/errors.js";
import { parseJson } from "../../connection/frames.js";
import { randomId } from "../../connection/random-id.js";
import type { ServerClock } from "../../connection/server-clock.js";
import { followBundled } from "../bindings/with-confirmation.js";
import { type MutationResult, Mutations } from "../mutations.js";
import type { Write } from "../records.js";
import type { Host } from "../resource.js";
import { type Rows, reuse } from "../rows.js";
import { decodeValue } from "../values.js";
import { CommittedWrites, type Device } from "./committed.js";
import { restoreEdits, restoreLocal, storeEdits } from "./edits.js";
import type { Identity } from "./identity.js";
import type { Message } from "./messages.js";
import { fromPlain } from "./plain-error.js";
import type { Relay } from "./relay.js";
import { Sender, type UserCheck } from "./sender.js";
import type { StoredWrite } from "./storage.js";

export const PENDING_MAX = 5_000;
/** How long the result of a write that has left storage may take to arrive from another tab. */
const RESULT_WAIT_MS = 5_000;

export interface QueuedWrite {
  /** Also its idempotency key. */
  readonly id: string;
  /** The mutation's name. */
  readonly name: string;
  readonly params: unknown;
  /** In Unix milliseconds. */
  readonly queuedAt: number;
  /** Why it has failed or, if it is pending, why the queue is paused at it. */
  readonly error: TidingsError | undefined;
}

export interface MutationQueue {
  /** Writes that await a response, oldest first. */
  readonly pending: readonly QueuedWrite[];
  /** Writes that were refused or have expired. They are rolled back. */
  readonly failed: readonly QueuedWrite[];
  /** Moves a failed write and its group to the end of the queue, and resumes a paused queue. */
  retry(id?: string): void;
  /** Removes a write and rolls it back. One that has been sent may still commit. */
  discard(id: string): void;
}

/** The store's link. */
interface OutboxLink extends Device, UserCheck {
  readonly serverClock: ServerClock;
  /** Set while the server cannot be reached. */
  readonly lastError: TidingsError | undefined;
  readonly identity: UserCheck["identity"] & Pick<Identity, "usersByClaim">;
  /** Resolves when the user is known, and rejects if they have changed or there is no token. */
  open(): Promise<Relay>;
}

interface Entry {
  /** Unknown until the token is. */
  user?: string;
  /** Absent until the write is stored, or storing it has failed. */
  stored?: StoredWrite;
  view?: QueuedWrite;
  write?: Write | undefined;
  /** Only in the tab that made the write. */
  resolve?(result: MutationResult): void;
  reject?(error: TidingsError): void;
  /** True if another tab has taken it out of the stored queue. */
  isGone?: boolean;
}

type SavedEntry = Entry & { stored: StoredWrite; view: QueuedWrite };

export class Outbox extends Mutations {
  /** Replaced after each change. */
  state: MutationQueue = {
    pending: [],
    failed: [],
    retry: (id = "") => {
      for (const write of this.groupOf(id)) {
        if (!write.failed) continue;
        const saving = this.change(write.id, {
          failed: false,
          error: undefined,
          order: this.#nextOrder(),
          queuedAt: this.#link.clock.wall(),
          serverQueuedAt: this.#link.serverClock.now(),
        });
        this.#saved = Promise.allSettled([saving, this.#saved]);
      }
      this.#relay?.resume();
    },
    discard: (id) => {
      this.remove(id);
      this.#relay?.resume();
    },
  };
  /** The write to send next. */
  head: StoredWrite | undefined;
  readonly committed: CommittedWrites;
  readonly #link: OutboxLink;
  readonly #entries = new Map<string, Entry>();
  /** The last `PENDING_MAX` removed writes, which a late message or read must not bring back. */
  readonly #removed = new Set<string>();
  #relay: Relay | undefined;
  #sender: Sender | undefined;
  /** The current user's stored writes, oldest first. */
  #queue: SavedEntry[] = [];
  #lastOrder = 0;
  /** The current user's pending writes, with those that are not stored yet. */
  #queued = 0;
  /** Resolves when this tab's writes and retries so far are in the queue. */
  #saved: Promise<unknown> | undefined;

  constructor(host: Host, link: OutboxLink) {
    super(host, followBundled);
    this.#link = link;
    this.committed = new CommittedWrites(host.records, link);
    // The browser then asks before it discards a write that is only in memory.
    globalThis.addEventListener?.("beforeunload", (event) => {
      for (const entry of this.#entries.values()) {
        if (this.#copyOf(entry)?.isLocal) event.preventDefault();
      }
    });
  }

  override get pending(): number {
    return super.pending + this.#queued;
  }

  /** Reads and shows the writes of the relay's user. */
  async open(relay: Relay): Promise<void> {
    this.#relay = relay;
    this.#sender = new Sender(this, relay, this.#link);
    this.committed.reset(relay);
    for (const entry of this.#entries.values()) if (entry.user === relay.user) this.#show(entry);
    await this.refresh();
    this.#update();
  }

  /**
   * Hides all writes until the next user is known, and forgets them if that `isSignOut`. It
   * notifies nobody, because the store still has the previous user's rows.
   */
  suspend(isSignOut?: boolean): void {
    this.#relay = undefined;
    this.#sender = undefined;
    this.committed.reset();
    this.host.records.writes.clear();
    if (isSignOut) this.#settleOthers(userChanged(), "");
    this.#sort();
  }

  /** Rejects and forgets the writes of all users but `user`. */
  forgetOthers(error: TidingsError, user?: string): void {
    this.#settleOthers(error, user);
    this.#update();
  }

  /** Rejects the calls of other users, unless this one is anonymous. Their writes stay hidden. */
  rejectOthers(): void {
    const user = this.#relay?.user;
    for (const entry of this.#entries.values()) {
      if (user && (entry.user ?? user) !== user) entry.reject?.(userChanged());
    }
  }

  /** The store calls this whenever the user may have changed. Only an actual change matters. */
  override rollBack(): void {}

  override async restored(): Promise<void> {
    await Promise.allSettled([this.#link.open(), this.#saved]);
  }

  /** Counts the pending writes of all users. */
  async count(): Promise<number> {
    await this.restored();
    const writes = (await this.#link.storage.readWrites()) ?? [];
    for (const { stored } of this.#entries.values()) if (stored?.isLocal) writes.push(stored);
    const others = writes.filter(
      ({ user, failed, committed }) => user !== this.#relay?.user && !failed && !committed,
    );
    return others.length + this.pending;
  }

  handleMessage(message: Message): void {
    if (message.t === "resume") {
      // A new leader cannot read these from storage.
      for (const entry of this.#entries.values()) {
        const write = this.#copyOf(entry);
        if (write?.isLocal) this.#relay?.tabs.post({ t: "write", write });
      }
      this.#sender?.resume();
    } else if (message.t === "remove") this.#finish(message.id, message.result);
    else if (message.t === "forget") this.committed.handleDeleted(message.ids);
    else if (message.t === "write" && this.#accept(message.write)) {
      // After a reload, the write's edits need the rows that they were made on.
      this.#relay?.flush(message.write.version === 0);
      this.#update();
      if (!message.write.error) this.#sender?.wake();
    }
  }

  /** A restored row predates the queue, so it is not the real row of an optimistic insertion. */
  restore(rows: Rows): void {
    for (const { write } of this.#entries.values()) {
      for (const { insert } of write?.edits ?? []) insert?.known.push(rows);
    }
  }

  /** Reads changes that were not announced, such as those of a tab that crashed. */
  async refresh(): Promise<void> {
    const relay = this.#relay;
    const missing = new Map([...this.#entries].filter(([, entry]) => entry.stored));
    const writes = await this.#link.storage.readWrites();
    if (!writes || relay !== this.#relay) return;
    const results = new Map<string, MutationResult>();
    for (const write of writes) {
      const { id, committed } = write;
      if (committed) {
        results.set(id, { cursor: committed.cursor, records: {}, result: undefined });
        this.committed.add({ ...write, committed }, this.#entries.get(id)?.write);
      } else {
        missing.delete(id);
        this.#accept(write);
      }
    }
    for (const [id, entry] of missing) {
      if (this.#copyOf(entry)?.isLocal || entry.isGone) continue;
      entry.isGone = true;
      this.#link.clock.schedule(RESULT_WAIT_MS, () => this.#finish(id, results.get(id)));
    }
    this.#update();
    await this.#saveLocalWrites();
  }

  /** The write `id`, and those of its group that are pending or have failed like it, in order. */
  groupOf(id: string): StoredWrite[] {
    const { group, failed } = this.#entries.get(id)?.stored ?? {};
    return this.#queue
      .map((entry) => entry.stored)
      .filter((it) => it.id === id || (group && it.group === group && !it.failed === !failed));
  }

  /** Changes a write in storage and in all tabs, unless another tab has changed it first. */
  async change(id: string, changes: Partial<StoredWrite>): Promise<void> {
    const old = this.#copyOf(this.#entries.get(id));
    if (!old) return;
    const write = { ...old, ...changes, version: old.version + 1 };
    const isOutdated = (await this.#link.storage.saveWrite(write)) === false && !write.isLocal;
    if (isOutdated) await this.refresh();
    else this.#relay?.broadcast({ t: "write", write });
  }

  /** Removes a write that has committed or, without a result, that is discarded. */
  async remove(id: string, result?: MutationResult): Promise<void> {
    // In this order, a crash can cause a repeated request but cannot lose the result.
    this.#relay?.broadcast({ t: "remove", id, result });
    this.#relay?.flush();
    const { storage } = this.#link;
    const committed = this.committed.get(id);
    await (committed ? storage.saveWrite(committed) : storage.deleteWrite(id));
    // A tab that has opened meanwhile may have read the write.
    this.#relay?.broadcast({ t: "remove", id, result });
  }

  protected override enqueue(name: string, body: string, write: Write): Promise<MutationResult> {
    if (this.pending >= PENDING_MAX) throw queueFull("outbox", PENDING_MAX, "writes");
    const id = randomId();
    return new Promise((resolve, reject) => {
      const entry = { write, resolve, reject };
      this.#entries.set(id, entry);
      this.host.records.writes.add(write);
      this.#update();
      const saving = this.#save(entry, { id, name, body });
      // Announcing in order keeps a write from overtaking one that is slower to store.
      this.#saved = Promise.allSettled([saving, this.#saved]).then(() =>
        saving.then(
          (write) => {
            if (write.user === this.#relay?.user) this.#relay.broadcast({ t: "write", write });
            else if (this.#accept(write)) this.#update();
          },
          (error) => this.#finish(id, error),
        ),
      );
    });
  }

  async #save(entry: Entry, call: Pick<StoredWrite, "id" | "name" | "body">): Promise<StoredWrite> {
    const { conflict, group } = entry.write as Write;
    const edits = storeEdits(entry.write as Write, this.host.records);
    const { identity } = this.#link;
    const { user } = await this.#link.open();
    const order = this.#nextOrder();
    const usersByClaim = await identity.usersByClaim();
    if (!this.#entries.has(call.id)) throw userChanged();
    entry.user = user;
    const write: StoredWrite = {
      ...call,
      user,
      usersByClaim,
      author: identity.isNamedCookie ? this.#link.cookieUser.nameOf(user) : undefined,
      order,
      version: 0,
      edits,
      conflict: typeof conflict === "object" ? { ...conflict } : undefined,
      group,
      queuedAt: this.#link.clock.wall(),
      serverQueuedAt: this.#link.serverClock.now(),
      build: this.#link.shapes.build,
    };
    if (await this.#link.storage.saveWrite(write)) {
      void this.#saveLocalWrites();
      return write;
    }
    if (!this.#link.lastError && !this.head?.error) return { ...write, isLocal: true };
    // It would wait in memory, where a reload loses it. A slow storage can still store it.
    void this.#link.storage.deleteWrite(write.id);
    throw new TidingsError("storage-unavailable", "no connection, and no storage");
  }

  /** Stores the writes that could not be stored before, unless the database has been deleted. */
  async #saveLocalWrites(): Promise<void> {
    for (const entry of this.#entries.values()) {
      const { stored } = entry;
      if (!stored?.isLocal || this.#link.storage.isLost) continue;
      const write = { ...stored, isLocal: false };
      if ((await this.#link.storage.saveWrite(write, true)) === undefined) return;
      if (entry.stored === stored) entry.stored = write;
    }
  }

  /** The entry's write, marked as local if storage may have lost it. */
  #copyOf(entry: Entry | undefined): StoredWrite | undefined {
    const write = entry?.stored;
    return write && this.#link.storage.isLost ? { ...write, isLocal: true } : write;
  }

  /** Takes a version of a write. Returns false if it is not new, or is another user's. */
  #accept(stored: StoredWrite): boolean {
    const { id, user, name, body, queuedAt, error } = stored;
    const isOwn = user === this.#relay?.user;
    if (this.#removed.has(id) || !(isOwn || this.#entries.has(id))) return false;
    const entry = this.#entries.get(id) ?? { user };
    const { write } = entry;
    if (entry.stored && entry.stored.version >= stored.version) return false;
    entry.stored = stored;
    entry.user = user;
    const params = parseJson(body, decodeValue);
    entry.view = { id, name, params, queuedAt, error: error && fromPlain(error) };
    this.#entries.set(id, entry);
    this.#lastOrder = Math.max(this.#lastOrder, stored.order);
    // From now on any frame may include this write, and running `local` again would double it.
    if (write && stored.sentAt !== undefined) write.local = undefined;
    if (stored.failed) {
      // A group fails from its last write to its first, and their edits end together.
      for (const { stored: other, write: shown } of write ? this.#queue : []) {
        const isAhead = stored.group && other.group === stored.group && other.order < stored.order;
        if (shown && isAhead) this.host.records.writes.delete(shown);
      }
      if (write) this.host.records.writes.delete(write);
      entry.write = undefined;
      entry.reject?.(entry.view.error as TidingsError);
    } else if (isOwn) this.#show(entry);
    else if (write) this.host.records.writes.delete(write);
    return true;
  }

  #show(entry: Entry): void {
    const { stored } = entry;
    if (stored && !stored.failed && !entry.write) {
      const known = [...this.host.records.lists].map((list) => list.synced);
      const edits = restoreEdits(stored, known, this.#link.shapes);
      // This deployment's own prediction suits its rows. See `#accept` for one that was sent.
      const predict = !stored.sentAt && this.host.backend?.optionsOf(stored.name)?.local;
      const local = predict ? restoreLocal((tx) => predict(tx, entry.view?.params)) : undefined;
      entry.write = { local, edits, conflict: stored.conflict };
    }
    if (entry.write) this.host.records.writes.add(entry.write);
  }

  #settleOthers(error: TidingsError, user?: string): void {
    for (const [id, entry] of this.#entries) {
      if (user === undefined || entry.user !== user) this.#settle(id, error);
    }
  }

  #finish(id: string, outcome?: MutationResult | TidingsError): void {
    if (this.#settle(id, outcome)) this.#update();
  }

  /** Without a result or an error, the write was discarded. Returns false if it is unknown. */
  #settle(id: string, outcome?: MutationResult | TidingsError): boolean {
    const entry = this.#entries.get(id);
    const [oldest = id] = this.#removed.add(id);
    if (this.#removed.size > PENDING_MAX) this.#removed.delete(oldest);
    if (!entry) return false;
    this.#entries.delete(id);
    const { write } = entry;
    if (outcome && !(outcome instanceof Error)) {
      if (write) write.local = undefined;
      if (entry.stored) this.committed.commit(entry.stored, outcome, write);
      this.confirm(write ?? { edits: [] }, outcome);
      entry.resolve?.(outcome);
    } else {
      if (write) this.host.records.writes.delete(write);
      entry.reject?.(outcome ?? new TidingsError("discarded", "the write was discarded"));
    }
    return true;
  }

  #update(): void {
    this.#sort();
    this.host.commit();
  }

  /** Sorts the queue and its optimistic edits. */
  #sort(): void {
    const { writes } = this.host.records;
    const entries = [...this.#entries.values()];
    const unsaved = entries.filter((entry) => !entry.stored);
    const queue = entries
      .filter(
        (entry): entry is SavedEntry =>
          !!entry.stored && entry.user === this.#relay?.user && !entry.isGone,
      )
      .sort(({ stored: a }, { stored: b }) => a.order - b.order || (a.id < b.id ? -1 : 1));
    for (const { write } of [...queue, ...unsaved]) {
      if (write && writes.delete(write)) writes.add(write);
    }
    const pending = queue.filter((entry) => !entry.stored.failed);
    const failed = queue.filter((entry) => entry.stored.failed);
    this.#queue = queue;
    this.head = pending[0]?.stored;
    this.#queued = pending.length + unsaved.length;
    this.state = reuse(this.state, {
      ...this.state,
      pending: pending.map((entry) => entry.view),
      failed: failed.map((entry) => entry.view),
    });
  }

  /** Follows every known write even if the clock was set back, and otherwise the clock. */
  #nextOrder(): number {
    this.#lastOrder = Math.max(this.#lastOrder + 1, this.#link.clock.wall());
    return this.#lastOrder;
  }
}
