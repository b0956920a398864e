/**
 * The link of an offline store. It passes the store's subscriptions and events to the current
 * user's {@link Relay}, and replaces that relay when the user changes.
 *
 *     Ann selects Globex offline    `setToken` gets a function, which throws
 *     the user is unknown           there is no relay: nothing is shown, and writes are refused
 *     she reloads the page          the storage says so too, so Acme's user is not assumed
 *     the function returns          if the token is Acme's after all, its rows are still stored
 *
 * Stored rows and writes belong to a user, so the first token is a change of user too.
 *
 * Its own connection serves only `connect(store)`, and opens only if that is used.
 */

import type { SseLoader } from "../../connection/base-link.js";
import type { Published, PublishOptions } from "../../connection/channels/publishes.js";
import { systemClock } from "../../connection/clock.js";
import type { Phase } from "../../connection/connection.js";
import {
  badRequest,
  callListener,
  closedError,
  TidingsError,
  userChanged,
} from "../../connection/errors.js";
import { Link } from "../../connection/link.js";
import type { Follower } from "../../connection/subscription.js";
import { readTenantClaim } from "../../connection/tenant-claim.js";
import { principalOf, type TokenSource } from "../../connection/token.js";
import { equal } from "../rows.js";
import { CookieUser } from "./cookie-user.js";
import { Guard } from "./guard.js";
import { Identity } from "./identity.js";
import { IndexedDbStorage } from "./indexed-db.js";
import { copyJson, type Status } from "./messages.js";
import type { OfflineOptions } from "./options.js";
import type { Outbox } from "./outbox.js";
import { fromPlain, toPlain } from "./plain-error.js";
import { Relay } from "./relay.js";
import { Shapes } from "./shapes.js";
import type { Result, Storage, StoredWrite } from "./storage.js";
import { Tenants } from "./tenants.js";

/** The pause between calls of a token function that has not named the user yet. */
const TOKEN_RETRY_MS = 3_000;

/** One object, so that a query's state keeps its identity while the client retries. */
const NOT_STORED = new TidingsError("not-stored", "no connection, and no stored rows", {
  retry: true,
});

export class OfflineLink extends Link {
  /** Set by the store. */
  outbox!: Outbox;
  readonly options: OfflineOptions;
  readonly loadSse: SseLoader;
  readonly name: string;
  readonly storage: Storage;
  readonly shapes: Shapes;
  readonly cookieUser: CookieUser;
  readonly #followers = new Set<Follower>();
  readonly #tenants: Tenants;
  identity: Identity;
  #relay: Relay | undefined;
  #opening: Promise<Relay> | undefined;
  /** True while `setToken` signs the user out. */
  #isSigningOut = false;
  #status: Status = { phase: "idle" };
  #error: TidingsError | undefined;
  /** False once this tab has offered its current token in place of a refused one. */
  #isTokenUntried = true;
  /** Announces each change of the storage's user to the tabs of all users. */
  readonly #channel: BroadcastChannel | undefined;
  /** True while the token is checked at another tab's request. */
  #isFollowing = false;

  constructor(options: OfflineOptions, loadSse: SseLoader) {
    const tenants = new Tenants(options.tenantClaim);
    const identity = new Identity(
      options.token,
      options.clock ?? systemClock,
      (old) => this.#handleOtherUser(old),
      options,
      tenants,
    );
    const verified: OfflineOptions = {
      ...options,
      fetch: async (input, init) => {
        await this.identity.verify();
        if (init?.method === "POST" && tenants.isInDoubt) {
          this.#adoptTenantClaim(await readTenantClaim(this, init));
        }
        // If the user has changed already, that has verified the new one.
        if (init?.signal?.aborted) throw init.signal.reason;
        return (options.fetch ?? fetch)(input, init);
      },
    };
    super({ ...verified, token: identity.token() }, loadSse);
    this.options = verified;
    this.loadSse = loadSse;
    this.identity = identity;
    this.#tenants = tenants;
    this.shapes = new Shapes(options.build, options.queries);
    this.name = `tidings:${options.name ?? options.url ?? ""}`;
    const guard = new Guard(this.clock, (cause) => {
      callListener(
        options.onError ?? console.warn,
        new TidingsError("storage-unavailable", `cannot use storage: ${cause}`, { cause }),
      );
    });
    const { storage } = options;
    if (storage && typeof storage !== "function")
      throw badRequest("wrap storage in keyValueStorage()");
    this.storage = storage?.(this.name, guard) ?? new IndexedDbStorage(this.name, guard);
    this.cookieUser = new CookieUser(this.storage);
    const isPage = typeof document !== "undefined";
    if (isPage && typeof BroadcastChannel !== "undefined") {
      this.#channel = new BroadcastChannel(this.name);
      this.#channel.onmessage = ({ data }) => this.#follow(data);
    }
    // Otherwise this is server rendering.
    if (!isPage && !storage) return;
    if (!options.userOf) tenants.load(this.storage);
    void this.open();
  }

  override get phase(): Phase {
    return this.#status.phase === "idle" ? super.phase : this.#status.phase;
  }

  override get lastError(): TidingsError | undefined {
    return this.#error ?? super.lastError;
  }

  /** A follower does not know, and shows the writes that are kept in storage anyway. */
  override get heardAt(): number {
    if (this.#status.phase === "idle") return super.heardAt;
    return this.#relay?.link?.heardAt ?? Infinity;
  }

  /** Resolves when the user is known and their writes are restored. Rejects without a token. */
  open(): Promise<Relay> {
    return this.#opening ?? this.#start(this.storage);
  }

  /** Why a pending query has no rows, if it cannot get any until the connection is back. */
  errorOfPending(scope: string): TidingsError | undefined {
    const lacksRows = this.#relay?.lacksRows(scope) ?? this.#error;
    return lacksRows && this.lastError ? NOT_STORED : undefined;
  }

  /** The current user's results that this tab has in memory, by scope. */
  results(): [string, Result][] {
    return this.#relay?.results() ?? [];
  }

  override join(follower: Follower): void {
    this.#followers.add(follower);
    // Only the store's followers take rows.
    if (!follower.takeRows) super.join(follower);
    else if (this.#relay) this.#relay.join(follower);
    else void this.open();
  }

  override leave(follower: Follower): void {
    this.#followers.delete(follower);
    if (follower.takeRows) this.#relay?.leave(follower);
    else super.leave(follower);
  }

  override async publish(
    scope: string,
    event: string,
    data: unknown,
    options?: PublishOptions,
    user = this.owner.current,
  ): Promise<Published> {
    for (const follower of this.#followers) {
      const isDirect = !follower.takeRows && follower.scope === scope;
      if (isDirect) return super.publish(scope, event, data, options, user);
    }
    const relay = await this.open();
    this.owner.check(user);
    return relay.publish(scope, event, copyJson("data", data), options);
  }

  override requestPosition(scope: string): void {
    this.#relay?.broadcast({ t: "position", scope });
  }

  override reconnectNow(): void {
    super.reconnectNow();
    this.#relay?.broadcast({ t: "reconnect" });
  }

  override setToken(source: TokenSource | undefined): void {
    const old = this.identity.source;
    const { userOf } = this.options;
    const { claim } = this.#tenants;
    const isRenewal =
      typeof source === "string" &&
      typeof old === "string" &&
      !userOf &&
      principalOf(old, claim) === principalOf(source, claim);
    this.#isSigningOut = source === undefined && !userOf?.(undefined);
    this.#isFollowing = false;
    this.#replaceToken(source, isRenewal);
    if (!isRenewal) return;
    // The remembered claim may not have been read yet.
    if (!claim) void this.#checkRenewal(old, source);
    this.#relay?.renew();
    this.#relay?.resume();
  }

  /** Only tokens that {@link Identity} has accepted for the current user get this far. */
  protected override isSameUser(): boolean {
    return true;
  }

  protected override handleUserChange(isSameUser: boolean): void {
    if (isSameUser) return;
    const isSignOut = this.#isSigningOut;
    this.#isSigningOut = false;
    this.#relay = undefined;
    this.outbox.suspend(isSignOut);
    // This does not wait for anything, because the page may be about to navigate.
    if (!this.#isFollowing) {
      void (isSignOut ? this.storage.setUser("", true) : this.storage.setUserUnknown(true));
      this.#channel?.postMessage(isSignOut ? null : false);
    }
    this.#restart();
  }

  #restart(): void {
    this.#error = undefined;
    this.#start();
    this.observer?.onUserChange();
    this.handleStatus({ phase: "idle" });
  }

  override close(): void {
    this.owner.close();
    this.#relay = undefined;
    this.outbox.suspend();
    this.#start();
    this.handleStatus({ phase: "idle" });
    this.outbox.forgetOthers(closedError("client"));
    super.close();
    this.storage.close?.();
    this.#channel?.close();
  }

  /** Another tab has given the storage to `user`. Null is a sign-out, and false a new token. */
  async #follow(user: string | null | false): Promise<void> {
    if (user === this.#relay?.user) return;
    if (user === null) this.outbox.forgetOthers(userChanged(), "");
    this.#isFollowing = true;
    const { identity } = this;
    await identity
      .renew()
      .catch(async () => {
        // Without a token, this tab cannot tell that its user is still the right one.
        if ((await this.open()).user !== user) this.#handleOtherUser(identity);
      })
      .catch(() => {});
    this.#isFollowing = false;
  }

  /** The application has not asked for this change, so it is not a sign-out. */
  #handleOtherUser(identity: Identity): void {
    if (identity === this.identity) this.#replaceToken(identity.source, false);
  }

  async #checkRenewal(old: string, renewed: string): Promise<void> {
    const { identity } = this;
    this.#tenants.renewals.add(renewed);
    await this.#tenants.ready;
    const { claim } = this.#tenants;
    if (principalOf(old, claim) !== principalOf(renewed, claim)) this.#handleOtherUser(identity);
  }

  async otherUserOf(
    write: StoredWrite,
    token: string | undefined,
    askClaim: () => Promise<string>,
  ): Promise<string | undefined> {
    const askServer = async () => void this.#adoptTenantClaim(await askClaim());
    const isSame = await this.#tenants.isSameTenant(write.usersByClaim ?? {}, token, askServer);
    return isSame ? undefined : this.#tenants.userOf(write);
  }

  /** Returns true if that has changed the user. */
  #adoptTenantClaim(claim: string | undefined): boolean {
    if (!claim || !this.#relay || this.options.userOf) return false;
    if (!this.#tenants.adopt(claim, this.storage, this.#relay.user)) return false;
    const isOtherUser = this.#tenants.renewals.changedClaims.has(claim);
    if (isOtherUser) this.#handleOtherUser(this.identity);
    else void this.#sortWritesByTenant();
    return isOtherUser;
  }

  async #sortWritesByTenant(): Promise<void> {
    this.identity.recheck();
    await this.#tenants.ready;
    await this.identity.adoptWrites(this.storage);
    await this.outbox.refresh();
    this.#relay?.resume();
  }

  #replaceToken(source: TokenSource | undefined, isSameUser: boolean): void {
    if (this.isClosed) return;
    const onChange = (old: Identity) => this.#handleOtherUser(old);
    this.identity = new Identity(source, this.clock, onChange, this.options, this.#tenants);
    this.#isTokenUntried = true;
    super.setToken(this.identity.token(), isSameUser);
  }

  #start(fallback?: Storage): Promise<Relay> {
    const { signal } = this.owner.current;
    const retry = () =>
      this.clock.schedule(TOKEN_RETRY_MS, () => {
        if (signal.aborted) return;
        this.identity.renew().then(() => signal.aborted || this.#restart(), retry);
      });
    this.#opening = this.#connect(signal, fallback);
    this.#opening.catch((error) => {
      if (signal.aborted) return;
      retry();
      this.handleStatus({ phase: "waiting", error: toPlain(error) });
    });
    return this.#opening;
  }

  async #connect(signal: AbortSignal, fallback?: Storage): Promise<Relay> {
    signal.throwIfAborted();
    // A followed change is not announced: if every token names a new user, that would never end.
    const channel = this.#isFollowing ? undefined : this.#channel;
    const user = await this.identity.resolve(this, fallback);
    await this.identity.adoptWrites(this.storage);
    signal.throwIfAborted();
    // The relay listens before the outbox is read, so that no change to it is missed.
    const relay = new Relay(this, user, signal);
    const loading = this.identity.hasUserOf && this.cookieUser.load();
    await Promise.all([loading, this.storage.setUser(user), this.outbox.open(relay)]);
    signal.throwIfAborted();
    if (this.identity.isKnown) void this.storage.setUserUnknown(false);
    channel?.postMessage(user);
    this.#relay = relay;
    for (const follower of this.#followers) if (follower.takeRows) relay.join(follower);
    // A listener may have changed the user again.
    if (!signal.aborted) relay.tabs.start();
    return relay;
  }

  async #verifyCookie(name: string | undefined): Promise<void> {
    const relay = this.#relay;
    try {
      await this.identity.verify();
    } catch {
      // The user has changed, or is unknown.
      return;
    }
    if (name && relay && relay === this.#relay) this.cookieUser.adopt(relay.user, name);
  }

  handleStatus(status: Status): void {
    const { phase, error, update } = status;
    if (this.#adoptTenantClaim(status.tenantClaim)) return;
    const tabs = this.#relay?.tabs;
    const isRefused = phase === "failed" || this.outbox.head?.error?.code === "unauthorized";
    // The leader's token has expired, but the user may have signed in again in this tab.
    if (tabs && isRefused && this.#isTokenUntried) {
      this.#isTokenUntried = false;
      if (!tabs.isLeader) tabs.steal();
    }
    const old = this.#status;
    if (equal(old, status)) return;
    // A socket has the cookies of the moment when it opened. No rows arrive before it is live.
    void this.#verifyCookie(status.cookieName);
    // The server has accepted this user, so the previous one's calls have nothing to wait for.
    if (phase === "live") this.outbox.rejectOthers();
    this.#status = status;
    this.#error = error && fromPlain(error);
    if (error) this.#relay?.handleOutage();
    const failure = phase === "failed" ? this.#error : undefined;
    this.observer?.onPhase(phase, failure);
    if (phase !== old.phase) callListener(this.options.onPhase, phase, failure);
    if (update) this.handleUpdate(update);
  }
}
