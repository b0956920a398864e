/**
 * One user's connection, shared by all tabs.
 *
 * The leader owns a {@link Link}. Other tabs send it their subscriptions and events, and it
 * forwards what arrives. When the leader changes, every tab subscribes again from its own cursors,
 * under new IDs, so that messages from the previous leader are ignored.
 */

import { createAbortController } from "../../connection/abort.js";
import type { SseLoader } from "../../connection/base-link.js";
import type { Published } from "../../connection/channels/publishes.js";
import type { TidingsError } from "../../connection/errors.js";
import type { RowsFrame } from "../../connection/frames.js";
import type { Link } from "../../connection/link.js";
import type { Notice } from "../../connection/notice.js";
import { randomId } from "../../connection/random-id.js";
import { isQuery } from "../../connection/scope.js";
import type { ServerClock } from "../../connection/server-clock.js";
import type { Follower } from "../../connection/subscription.js";
import type { TokenSource } from "../../connection/token.js";
import type { Identity } from "./identity.js";
import { LeaderLink } from "./leader-link.js";
import type { Message, Publish, Status } from "./messages.js";
import type { OfflineOptions } from "./options.js";
import { fromPlain, toPlain } from "./plain-error.js";
import { Replica, type ReplicaHost } from "./replica.js";
import { FORMAT, type Result } from "./storage.js";
import { Tabs } from "./tabs.js";

/** How long a published event waits for the leader, whose own limit is 10 s. */
const PUBLISH_MS = 12_000;

type Item = Notice | RowsFrame;
type Of<T> = Extract<Message, { t: T }>;

/** The store's link. */
interface RelayHost extends ReplicaHost {
  readonly name: string;
  readonly options: OfflineOptions;
  readonly loadSse: SseLoader;
  readonly identity: Identity;
  readonly serverClock: ServerClock;
  readonly outbox: ReplicaHost["outbox"] & { handleMessage(message: Message): void };
  handleStatus(status: Status): void;
}

export class Relay {
  readonly user: string;
  readonly tabs: Tabs;
  /** The connection, in the leader. */
  link: Link | undefined;
  /** Aborted when the leader changes. */
  leadership = createAbortController();
  readonly #owner: RelayHost;
  readonly #replicas = new Map<string, Replica>();
  /** This tab's subscriptions by ID. */
  readonly #own = new Map<string, Follower>();
  /** Channels that may have missed records while the leader changed. */
  readonly #interrupted = new WeakSet<Follower>();
  /** In the leader, the subscriptions of other tabs. */
  readonly #served = new Map<string, Follower & { from: string }>();
  /** This tab's unacknowledged events, and those of them that wait for a leader. */
  readonly #publishes = new Map<string, (ack: Of<"ack">) => void>();
  readonly #unsent: (() => void)[] = [];
  /** Settles when every result that was requested from storage has been read. */
  #reads: Promise<unknown> | undefined;
  #hasHadLeader = false;
  #update: string | undefined;

  /** `signal` is the user's, and ends it. */
  constructor(owner: RelayHost, user: string, signal: AbortSignal) {
    this.#owner = owner;
    this.user = user;
    signal.addEventListener("abort", () => {
      for (const replica of this.#replicas.values()) replica.close();
      this.#own.clear();
      for (const [id, finish] of this.#publishes) {
        finish({ t: "ack", id, error: toPlain(signal.reason) });
      }
      this.tabs.close();
    });
    const name = [owner.name, FORMAT, user].join();
    this.tabs = new Tabs(name, owner.options.build ?? "", owner.clock, signal, this);
  }

  /** `isServed` means that `follower` is another tab's, whose rows are `seed`. */
  join(follower: Follower, seed?: Result, isServed?: boolean): void {
    const { scope } = follower;
    if (!isQuery(scope)) {
      this.subscribe(follower);
      return;
    }
    let replica = this.#replicas.get(scope);
    if (!replica) {
      replica = new Replica(scope, this, this.#owner);
      this.#replicas.set(scope, replica);
      void replica.open(seed, isServed);
    }
    replica.add(follower);
  }

  leave(follower: Follower): void {
    const replica = this.#replicas.get(follower.scope);
    this.#unsubscribe(follower);
    replica?.remove(follower, () => {
      this.#replicas.delete(follower.scope);
      this.#unsubscribe(replica);
      replica.close();
    });
  }

  /** Results that are requested together arrive together, so that the page renders once. */
  async readResult(scope: string): Promise<Result | undefined> {
    const read = this.#owner.storage.readResult([this.user, scope]);
    this.#reads = Promise.all([this.#reads, read]).then(() => {});
    await Promise.resolve();
    await this.#reads;
    return read;
  }

  /** Subscribes, or subscribes again, on the leader's connection. */
  subscribe(follower: Follower): void {
    this.#unsubscribe(follower);
    const id = randomId();
    this.#own.set(id, follower);
    const result = follower instanceof Replica ? follower.resume() : undefined;
    if (!this.#own.has(id)) return;
    const { take: _take, takeRows: _takeRows, ...request } = follower;
    const { term } = this.tabs;
    if (this.link) this.link.join(follower);
    else if (term) this.tabs.post({ t: "join", term, id, request, result });
  }

  publish(...request: Publish): Promise<Published> {
    const id = randomId();
    return new Promise((resolve, reject) => {
      const finish = ({ result, error }: Partial<Of<"ack">> = {}) => {
        cancel();
        this.#publishes.delete(id);
        const retry = !!request[3]?.idempotencyKey;
        if (result) resolve(result);
        else reject(fromPlain(error ?? { code: "connection-lost", message: "no response", retry }));
      };
      const cancel = this.#owner.clock.schedule(PUBLISH_MS, finish);
      const send = () =>
        this.#publishes.has(id) &&
        this.broadcast({ t: "publish", term: this.tabs.term, id, request });
      this.#publishes.set(id, finish);
      if (this.tabs.term) send();
      else this.#unsent.push(send);
    });
  }

  /** Handles a message here and in all other tabs. */
  broadcast(message: Message): void {
    this.tabs.post(message);
    this.handleMessage(message);
  }

  /** Makes the leader try the outbox now. */
  resume(): void {
    this.broadcast({ t: "resume" });
  }

  /** Saves the rows that have changed. See {@link Replica.flush}. */
  flush(isActive?: boolean): void {
    for (const replica of this.#replicas.values()) replica.flush(isActive);
  }

  /** The results that this tab has in memory, by scope. */
  results(): [string, Result][] {
    return [...this.#replicas].flatMap(([scope, { result }]) => (result ? [[scope, result]] : []));
  }

  /** See {@link Replica.lacksRows}. */
  lacksRows(scope: string): boolean {
    return !!this.#replicas.get(scope)?.lacksRows;
  }

  /** The connection has failed. */
  handleOutage(): void {
    for (const replica of this.#replicas.values()) replica.handleOutage();
  }

  /** In the leader, takes the token from its source again. */
  renew(): void {
    this.link?.setToken(this.#token(true), true);
  }

  /** A source for the connection. Each new token resumes the outbox, once the link has it. */
  #token(isFresh?: boolean): TokenSource | undefined {
    const onRenewed = () => this.#owner.clock.schedule(0, () => this.resume());
    return this.#owner.identity.token(isFresh, onRenewed);
  }

  #unsubscribe(follower: Follower): void {
    for (const [id, own] of this.#own) {
      if (own !== follower) continue;
      this.#own.delete(id);
      this.link?.leave(follower);
      this.tabs.post({ t: "leave", id });
    }
  }

  /** In the leader, another tab has closed, crashed or frozen. */
  handleClosed(tab: string): void {
    for (const [id, { from }] of this.#served) if (from === tab) this.#stopServing(id);
    // It may have stored a write without announcing it.
    this.resume();
  }

  /** `tabs.term` and `tabs.isLeader` have changed. */
  handleLeader(): void {
    const { link } = this;
    this.link = undefined;
    this.leadership.abort();
    this.leadership = createAbortController();
    link?.close();
    for (const id of this.#served.keys()) this.#stopServing(id);
    if (this.tabs.isLeader) this.#lead();
    this.#owner.outbox.committed.handleLeader();
    for (const [id, follower] of [...this.#own]) {
      if (this.#hasHadLeader && !isQuery(follower.scope)) this.#interrupted.add(follower);
      if (this.#own.has(id)) this.subscribe(follower);
    }
    this.#hasHadLeader = true;
    if (this.tabs.term) for (const send of this.#unsent.splice(0)) send();
  }

  #lead(): void {
    this.link = new LeaderLink(
      {
        ...this.#owner.options,
        token: this.#token(),
        // A replica must not join a lingering subscription, whose cursor does not match its rows.
        keepMs: 0,
        onPhase: (phase) => {
          this.#announce();
          if (phase === "live") this.resume();
        },
        onUpdateAvailable: (build) => {
          this.#update = build;
          this.#announce();
        },
      },
      this.#owner.loadSse,
      this.#owner.identity,
    );
    this.link.serverClock = this.#owner.serverClock;
    this.#announce();
    this.resume();
  }

  #announce(): void {
    if (!this.link) return;
    const { phase, lastError, owner } = this.link;
    const error = lastError && toPlain(lastError);
    const { reportedClaim: tenantClaim, cookieName } = owner;
    const status = { phase, error, update: this.#update, tenantClaim, cookieName };
    const { build, term } = this.tabs;
    this.broadcast({ t: "leader", build, term, status, serverTime: this.#owner.serverClock.now() });
  }

  /** `from` is the sending tab, or undefined for this one. */
  handleMessage(message: Message, from?: string): void {
    if (message.t === "leader" && from) this.#owner.serverClock.set(message.serverTime, true);
    if (message.t === "ping") this.#announce();
    else if (message.t === "leader") this.#owner.handleStatus(message.status);
    else if (message.t === "join") this.#serve(message, from as string);
    else if (message.t === "leave") this.#stopServing(message.id);
    else if (message.t === "deliver") this.#deliver(message);
    else if (message.t === "position") this.link?.requestPosition(message.scope);
    else if (message.t === "reconnect") this.link?.reconnectNow();
    else if (message.t === "publish") this.#publish(message, from);
    else if (message.t === "ack") this.#publishes.get(message.id)?.(message);
    else this.#owner.outbox.handleMessage(message);
  }

  #publish({ id, request }: Of<"publish">, from?: string): void {
    const [scope, event, data, options] = request;
    this.link?.publish(...request).then(
      (result) => {
        this.broadcast({ t: "ack", id, result });
        if (options?.echo !== false) return;
        // The server has withheld the event from the whole connection, but other tabs need it.
        for (const each of [...this.#own.values(), ...this.#served.values()]) {
          if (each.scope !== scope || (each as { from?: string }).from === from) continue;
          each.take([{ kind: "event", scope, event, data, ...result }]);
        }
      },
      (error) => this.broadcast({ t: "ack", id, error: toPlain(error) }),
    );
  }

  #serve({ id, request, result }: Of<"join">, from: string): void {
    const items: Item[] = [];
    // The subscription advances the cursor after a delivery, and both must arrive together.
    const send = () =>
      this.tabs.post({ t: "deliver", id, items: items.splice(0), cursor: follower.cursor });
    const take = (added: readonly Item[]) => {
      if (items.length === 0) queueMicrotask(send);
      items.push(...added.map(cloneable));
      return true;
    };
    const follower = { ...request, from, take, takeRows: (frame: Item) => take([frame]) };
    this.#served.set(id, follower);
    if (isQuery(follower.scope)) this.join(follower, result, true);
    else this.link?.join(follower);
  }

  #stopServing(id: string): void {
    const follower = this.#served.get(id);
    if (!follower) return;
    this.#served.delete(id);
    this.link?.leave(follower);
    this.leave(follower);
  }

  #deliver({ id, items, cursor }: Of<"deliver">): void {
    for (const item of items) {
      const follower = this.#own.get(id);
      if (!follower) return;
      follower.cursor = cursor;
      if ("body" in item) follower.takeRows?.(item);
      else if (item.kind !== "state") follower.take([item]);
      else {
        follower.take([item.error ? { ...item, error: fromPlain(item.error) } : item]);
        // Joining a subscription that is already live gives no gap, so records must be read again.
        if (item.state === "live" && this.#interrupted.delete(follower)) {
          follower.take([{ kind: "gap", scope: item.scope, reason: "hole" }]);
        }
      }
    }
  }
}

/** Replaces class instances with objects that have the same properties. */
function cloneable(item: Item): Item {
  if (item.kind === "presence") {
    const { members, total, users, totalUsers, self } = item.roster;
    return { ...item, roster: { members, total, users, totalUsers, self } } as Notice;
  }
  if (item.kind !== "state") return item;
  return item.error ? { ...item, error: toPlain(item.error) as TidingsError } : item;
}
