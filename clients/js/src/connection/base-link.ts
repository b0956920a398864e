/**
 * The shell around {@link Connection}: the one that owns a transport, a timer and the clock.
 *
 * Everything that happens, from the application, the page, the network or the timer, goes through
 * one method, which then does whatever follows from it. Nothing is opened while there is nothing
 * to follow or to publish, and what was opened is closed when that is over.
 */

import { systemClock, type Clock } from "./clock.js";
import { Endpoint, type EndpointOptions, sendRequest } from "./endpoint.js";
import { badRequest, callListener, closedError, temporary, TidingsError } from "./errors.js";
import type { ClientErrorCode } from "./errors.js";
import { known, POSITION_ID } from "./frames.js";
import type { ClientFrame, ErrorFrame, HelloFrame, ServerFrame } from "./frames.js";
import { checked } from "./limits.js";
import { LoginCheck } from "./login-check.js";
import { Owner, type User } from "./owner.js";
import { Connection, type Action, type Phase } from "./connection.js";
import { CLOSE_ABNORMAL, PROTOCOL_VERSION } from "./protocol.js";
import { Publishes, type Published, type PublishOptions } from "./channels/publishes.js";
import { randomId } from "./random-id.js";
import { channelPart, isChannel } from "./scope.js";
import { ServerClock } from "./server-clock.js";
import { Subscriptions } from "./subscriptions.js";
import type { Session } from "./session.js";
import { errorOf, type Follower } from "./subscription.js";
import { readTenantClaim } from "./tenant-claim.js";
import * as page from "./page.js";
import type { Transport, TransportEvents, TransportKind } from "./transports/transport.js";
import type { Random } from "./backoff.js";
import type { TokenSource } from "./token.js";
import type { StreamTransport } from "./transports/sse-transport.js";

/** A part of a page that is replaced by its successor finds the scope still live. */
const KEEP_MS = 500;
/** The delay before repeating the frames that the server may have dropped for its rate limit. */
const REPEAT_MS = 1_000;

/** How to be connected. */
export interface LinkOptions extends EndpointOptions {
  /** A token, or a function that gets one: called at first, before it expires, and when refused. */
  token?: TokenSource | undefined;
  /** The server's `auth.tenant_claim`. By default, the server reports it. */
  tenantClaim?: string | undefined;
  /** How long a scope stays subscribed after its last watch has gone. */
  keepMs?: number;
  /** The connection's phase has changed; with the error when it is `failed`. */
  onPhase?: (phase: Phase, error?: TidingsError) => void;
  /** Another build of the application is out; told once for each. */
  onUpdateAvailable?: (build: string) => void;
  /** An error that is about no watch, channel or call. */
  onError?: (error: TidingsError) => void;
  /** Replaced in tests. */
  clock?: Clock;
  /** Replaced in tests. */
  random?: Random;
}

/** Errors of this library that no other token mends. */
const FINAL_CODES = ["bad-request", "signed-out"];

/** The connection events that the store needs. */
export interface LinkObserver {
  onPhase(phase: Phase, error: TidingsError | undefined): void;
  onUserChange(): void;
  onClose(): void;
}

/** Each store's link, for `connect(store)`. It is kept out of the store's public interface. */
export const links = new WeakMap<object, BaseLink>();

/** Provides the SSE transport. If it rejects, the dial fails and the next one calls it again. */
export type SseLoader = () => Promise<{ StreamTransport: typeof StreamTransport }>;

/** See the module. */
export abstract class BaseLink {
  observer: LinkObserver | undefined;
  readonly keepMs: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly #options: LinkOptions;
  readonly #loadSse: SseLoader;
  readonly endpoint: Endpoint;
  readonly #connection: Connection;
  readonly subscriptions: Subscriptions;
  readonly #publishes = new Publishes();
  /** The listeners of {@link keepOpen}. */
  readonly #keepers = new Set<() => void>();
  readonly owner: Owner;
  readonly session: Session;
  protected readonly login: LoginCheck;
  #transport: Transport | undefined;
  #kind: TransportKind | undefined;
  /** The user whose credential the connection was last greeted with. */
  #greetedUser: User | undefined;
  #greetedToken: string | undefined;
  /** The same, once the server has responded. Only this user's events are sent. */
  #sender: User | undefined;
  /** The links of an offline store share one. */
  serverClock: ServerClock;
  /** The link whose frames and sends count; undefined while there is none. */
  #liveGeneration: number | undefined;
  /** When the timer fires; infinite if none is set. */
  #timerAt = Infinity;
  #cancelTimer: (() => void) | undefined;
  #unlisten: (() => void) | undefined;
  /** Of the last greeting: rosters are kept while the connection is away, and so is this. */
  member: string | undefined;
  #toldPhase: Phase = "idle";
  readonly #toldBuilds = new Set<string>();
  #lastError: TidingsError | undefined;
  #retryCause: TidingsError | undefined;
  #id: string | undefined;
  /** True from `setToken` until the new token is in use. */
  #isTokenReplaced = false;
  /** When to repeat the frames that the server may have dropped. */
  #repeatAt = Infinity;
  #isHidden = false;
  protected isClosed?: boolean;
  /** The code of `lastError` after the server has been silent for too long. */
  protected timeoutCode: ClientErrorCode;
  #idCount = 0;

  constructor(options: LinkOptions, loadSse: SseLoader) {
    this.timeoutCode = "connection-failed";
    this.#loadSse = loadSse;
    this.#options = options;
    this.clock = options.clock ?? systemClock;
    this.random = options.random ?? Math.random;
    this.serverClock = new ServerClock(this.clock);
    this.endpoint = new Endpoint(options, this.clock);
    this.#connection = new Connection(this.endpoint.preference, this.random);
    this.keepMs = checked("keepMs", options.keepMs ?? KEEP_MS);
    this.subscriptions = new Subscriptions(this.keepMs, this.random, () => this.#nextId());
    this.owner = new Owner(options, this.clock, this.random, {
      onRenewed: (token) => this.#handleRenewed(token),
      onSignedOut: () => this.#end(this.#signedOut()),
      onError: (error) => this.report(error),
      isSameUser: (...args) => this.isSameUser(...args),
      onChange: (isSameUser) => {
        if (!isSameUser) this.login.reset();
        this.handleUserChange?.(isSameUser);
        // A refused connection is about to try the new token, and would seem to have failed for good.
        if (this.#connection.phase !== "failed") this.#act(() => {});
      },
    });
    this.session = this.owner.session;
    this.login = new LoginCheck(this, (error, isFatal) => {
      this.#publishes.rejectAll(error);
      if (isFatal) this.#end(error);
      this.report(error);
    });
  }

  get phase(): Phase {
    return this.#connection.phase;
  }

  get id(): string {
    return (this.#id ??= randomId());
  }

  /** When the server was last heard, by `clock.now()`. */
  get heardAt(): number {
    return this.#connection.heardAt;
  }

  /** Why the connection has failed or is being retried. */
  get lastError(): TidingsError | undefined {
    return this.#isOver ? this.#failure() : this.#retryCause;
  }

  join(follower: Follower): void {
    this.#act((now) => this.subscriptions.join(follower, now));
  }

  leave(follower: Follower): void {
    this.#act((now) => this.subscriptions.leave(follower, now));
  }

  /** Stays connected until the returned function is called, and reports each new connection. */
  keepOpen(onLive: () => void): () => void {
    this.#act(() => this.#keepers.add(onLive));
    return () => this.#act(() => this.#keepers.delete(onLive));
  }

  retry(scope: string): void {
    this.#act((now) => this.subscriptions.retry(now, false, scope));
  }

  async publish(
    scope: string,
    event: string,
    data: unknown,
    options?: PublishOptions,
    user = this.owner.current,
  ): Promise<Published> {
    this.owner.check(user);
    if (event === "") throw badRequest("event name must not be empty");
    if (this.#isOver) throw this.#failure();
    const channel = channelPart(scope);
    const frame = known({
      t: "publish",
      id: this.#nextId(),
      channel,
      event,
      data: data ?? null,
      client: this.id,
      exclude: options?.echo === false ? this.id : undefined,
      idempotency_key: options?.idempotencyKey,
    });
    const answer = this.#publishes.add(frame, user, this.clock.now());
    this.#act(() => {});
    return answer;
  }

  /** Sends a request as the current user, unless it is aborted while the token is obtained. */
  async request(path: string, init: RequestInit): Promise<Response> {
    const user = this.owner.current;
    const token = await this.owner.tokenFor(user);
    if (init.method === "POST" && this.owner.isTenantInDoubt) {
      const claim = await readTenantClaim(this, init);
      if (claim) this.owner.adoptTenantClaim(claim);
      this.owner.check(user);
    }
    if (this.owner.conflict) throw this.owner.conflict;
    if (init.signal?.aborted) throw init.signal.reason;
    return sendRequest(this.endpoint, path, init, token);
  }

  reconnectNow(): void {
    this.#lastError = undefined;
    this.login.allowGuest();
    this.#act((now) => {
      this.#connection.reconnectNow(now);
      this.subscriptions.retry(now);
    });
  }

  /** See {@link Owner.replace}. */
  setToken(token: TokenSource | undefined, isSameUser?: boolean): void {
    this.#lastError = undefined;
    this.#isTokenReplaced = true;
    this.owner.replace(token, isSameUser);
  }

  close(): void {
    this.isClosed = true;
    this.#publishes.rejectAll(closedError("client"));
    this.owner.close();
    this.observer?.onClose();
    this.#unlisten?.();
    this.#act(() => this.#connection.release());
  }

  /** The hooks `isSameUser` and `onChange` of the owner. */
  protected abstract isSameUser(name: string, previous: string, isRenewal: boolean): boolean;
  protected handleUserChange?(isSameUser: boolean): void;

  /** Receives each `not-permitted` error. */
  protected handleNotPermitted?(): void;

  /** Why a connection that a cookie has authenticated must not continue, if so. */
  protected refuseCookie?(): TidingsError | undefined;

  /** Delays a dial, once the token source has returned. */
  protected beforeDial?(): Promise<void>;

  /** Does something, then whatever follows from it. Every input of the client goes through here. */
  #act(input: (now: number) => void): void {
    input(this.clock.now());
    this.#wantOrRelease();
    let action: Action | undefined;
    while ((action = this.#connection.pollAction())) this.#perform(action);
    this.#noticeLoss();
    // Also for what was asked for after the failure.
    if (this.#isOver) {
      const error = this.#failure();
      this.#liveGeneration = undefined;
      this.subscriptions.refuseAll(error);
      this.#publishes.rejectAll(error);
    }
    this.#flushPublishes();
    this.#tellPhase();
    this.#schedule();
  }

  #flushPublishes(): void {
    if (this.#publishes.isEmpty) return;
    const transport = this.#liveGeneration ? this.#transport : undefined;
    // A `token` frame is never acknowledged, so only a `hello` confirms another user.
    const isUnconfirmed = this.session.token && this.#greetedUser !== this.owner.tokenUser;
    if (transport && isUnconfirmed) this.#greet();
    this.#publishes.flush(transport, this.#sender);
  }

  #greet(): void {
    const { token } = this.session;
    const build = this.#options.build || undefined;
    if (token) this.#greetedUser = this.owner.tokenUser;
    this.#greetedToken = token;
    this.#transport?.send({ t: "hello", v: PROTOCOL_VERSION, build, token });
  }

  /** True if the connection has failed and no other token is awaited. */
  get #isOver(): boolean {
    return this.#connection.phase === "failed" && !this.session.isRenewing;
  }

  #wantOrRelease(): void {
    const isNeeded = !this.subscriptions.isEmpty || !this.#publishes.isEmpty || this.#keepers.size > 0;
    const isWanted = isNeeded && !this.#isHidden && !this.isClosed;
    this.login.enable(isWanted);
    if (isWanted) {
      this.#unlisten ??= this.#listenToPage();
      this.#connection.want(this.clock.now());
    } else if (this.#connection.phase !== "idle") {
      this.#connection.release();
    }
  }

  #perform(action: Action): void {
    switch (action.do) {
      case "dial":
        void this.#dial(action.generation, action.transport);
        break;
      case "greet":
        this.#greet();
        break;
      case "beat":
        this.#transport?.send({ t: "beat" });
        if (this.#connection.isProbing) this.#transport?.probe?.();
        break;
      case "close":
        // A close that is followed by a retry delay is a timeout.
        if (this.phase === "waiting") this.#retryCause = temporary(this.timeoutCode, action.reason);
        this.#transport?.close(action.code, action.reason);
        this.#transport = undefined;
        break;
      case "fail":
        this.#handleFailure(action.cause);
        break;
    }
  }

  async #dial(generation: number, kind: TransportKind): Promise<void> {
    try {
      const sse = kind === "sse" || !this.endpoint.WebSocket ? await this.#loadSse() : undefined;
      await this.session.obtain();
      await this.beforeDial?.();
      const isCurrent = () => generation === this.#connection.generation;
      if (!sse && this.login.isRequired) await this.login.beforeSocket(isCurrent);
      if (!isCurrent()) return;
      this.#kind = kind;
      // A socket has the cookies of this moment.
      this.#greetedUser = this.owner.tokenUser;
      this.#transport = this.endpoint.open(kind, this.#eventsOf(generation), sse?.StreamTransport);
    } catch (cause) {
      if (cause instanceof TidingsError && cause.code === "bad-request") return this.#end(cause);
      this.#retryCause = temporary("dial-failed", "could not start connecting", cause);
      this.report(this.#retryCause);
      this.#act((now) => this.#connection.handleClosed(generation, CLOSE_ABNORMAL, now));
    }
  }

  /** What the caller asks for can't be had, however often it is tried. */
  #end(error: TidingsError): void {
    this.#lastError = error;
    this.#act(() => this.#connection.refuse());
  }

  /** What one link reports; nothing of it counts once another one has taken its place. */
  #eventsOf(generation: number): TransportEvents {
    const connection = this.#connection;
    const ifCurrent = (input: (now: number) => void) => {
      if (generation === connection.generation) this.#act(input);
    };
    return {
      onOpened: () => ifCurrent((now) => connection.handleOpened(generation, now)),
      onHeard: (at) => connection.handleHeard(generation, at),
      onFrame: (frame) => ifCurrent((now) => this.#handleFrame(generation, frame, now)),
      onClosed: (code, error) =>
        ifCurrent((now) => {
          this.#retryCause = error;
          connection.handleClosed(generation, code, now);
        }),
    };
  }

  #handleFrame(generation: number, frame: ServerFrame, now: number): void {
    switch (frame.t) {
      case "hello":
        this.#handleHello(generation, frame, now);
        break;
      case "reconnect":
        this.subscriptions.handleFrame(frame, now);
        this.#connection.handleReconnect(generation, frame.delayMs, now);
        break;
      case "update-available":
        this.handleUpdate(frame.build);
        break;
      case "ack":
        if (this.subscriptions.handleFrame(frame, now)) break;
        this.#publishes.handleAck(frame.id, frame.cursor);
        break;
      case "error":
        this.#handleError(frame, now);
        break;
      default:
        this.subscriptions.handleFrame(frame, now);
    }
  }

  #handleHello(generation: number, hello: HelloFrame, now: number): void {
    const isFirst = this.#connection.phase === "greeting";
    this.owner.adoptTenantClaim(hello.tenantClaim);
    if (this.owner.conflict) return this.#end(this.owner.conflict);
    if (generation !== this.#connection.generation) return;
    if (isFirst && !this.session.token && this.#greetedUser === this.owner.current) {
      const refusal = hello.user !== undefined && this.refuseCookie?.();
      if (refusal) return this.#end(refusal);
      this.login.handleHello(hello);
      if (generation !== this.#connection.generation) return;
      // The cookie may be another user's.
      this.#greetedUser = this.owner.tokenUser;
    }
    this.#sender = this.#greetedUser;
    this.member = hello.session;
    this.serverClock.set(hello.timeMs);
    this.#connection.handleHello(generation, hello, now);
    if (this.#connection.phase === "live") this.#handleLive(generation, now);
  }

  #handleLive(generation: number, now: number): void {
    if (this.#liveGeneration === generation) return;
    this.#liveGeneration = generation;
    this.#lastError = undefined;
    this.#retryCause = undefined;
    this.session.handleAccepted();
    const send = (frame: ClientFrame) => {
      if (frame.t === "subscribe" && isChannel(frame.scope)) frame.client = this.id;
      if (generation === this.#connection.generation) this.#transport?.send(frame);
    };
    this.subscriptions.handleLive(send, now);
    for (const onLive of this.#keepers) onLive();
  }

  #handleError(frame: ErrorFrame, now: number): void {
    if (frame.code === "not-permitted") this.handleNotPermitted?.();
    if (this.subscriptions.handleFrame(frame, now) || this.#publishes.handleError(frame)) return;
    // A position request is the one frame with an id whose loss does no harm.
    if (frame.code === "rate-limited" && frame.id !== POSITION_ID) {
      this.#repeatAt = Math.min(this.#repeatAt, now + REPEAT_MS);
      this.subscriptions.handleDropped(frame, now);
    }
    if (frame.id !== undefined || frame.scope !== undefined) return;
    this.#lastError = errorOf(frame);
    if (this.#connection.phase === "live" && frame.code === "unauthorized") {
      this.session.renew();
    }
    if (!this.#hasSocketCookieExpired) this.report(this.#lastError);
  }

  get #isCookieRejected(): boolean {
    return !this.session.token && this.#lastError?.code === "unauthorized";
  }

  get #hasSocketCookieExpired(): boolean {
    return this.#isCookieRejected && this.#kind === "socket" && !!this.#liveGeneration;
  }

  /** Passes a build to the application's `onUpdateAvailable`, unless it knows of it. */
  protected handleUpdate(build: string): void {
    if (this.#toldBuilds.has(build) || build === this.#options.build) return;
    this.#toldBuilds.add(build);
    callListener(() => this.#options.onUpdateAvailable?.(build));
  }

  #handleFailure(cause: "refused" | "protocol-version"): void {
    if (FINAL_CODES.includes(this.#lastError?.code ?? "")) return;
    if (cause === "refused" && this.#hasSocketCookieExpired) {
      this.login.handleExpired();
      this.#lastError = undefined;
      return this.#connection.reconnectNow(this.clock.now());
    }
    if (cause === "refused" && this.session.renewOnce(this.#greetedToken)) return;
    if (cause === "protocol-version") {
      const details = { fix: "reload the page, or update this library or the server" };
      const message = `the server does not support sync protocol version ${PROTOCOL_VERSION}`;
      this.#lastError = new TidingsError("protocol-version", message, details);
    } else if (this.#options.token !== undefined) {
      this.#lastError = this.#signedOut();
    } else if (this.#isCookieRejected) this.login.handleRejected(!!this.#liveGeneration);
  }

  #signedOut(): TidingsError {
    const details = { fix: "sign in again", cause: this.#lastError };
    return new TidingsError("signed-out", "the token is invalid or expired", details);
  }

  #failure(): TidingsError {
    return this.#lastError ?? new TidingsError("refused", "the server refused the connection");
  }

  #handleRenewed(token: string | undefined): void {
    this.#act((now) => {
      const { phase } = this.#connection;
      const hasOldCookies = phase === "dialling" && !token && this.#transport;
      if (phase === "live" && token !== undefined) this.#transport?.send({ t: "token", token });
      else if (hasOldCookies || ["greeting", "live", "failed"].includes(phase)) {
        this.#connection.reconnectNow(now);
      }
      this.subscriptions.retry(now, !this.#isTokenReplaced);
      this.#isTokenReplaced = false;
    });
  }

  #repeatDropped(): void {
    this.#repeatAt = Infinity;
    this.subscriptions.repeatUnsubscribes();
    // The dropped frame may be the `hello` that would confirm another user.
    if (this.#liveGeneration) this.#greetedUser = this.#sender;
  }

  /** The link that was live is not any more, for whichever reason. */
  #noticeLoss(): void {
    const isUp = ["live", "leaving"].includes(this.#connection.phase);
    if (this.#liveGeneration === undefined) return;
    if (isUp && this.#liveGeneration === this.#connection.generation) return;
    this.#liveGeneration = undefined;
    this.#repeatAt = Infinity;
    this.session.handleLost();
    this.subscriptions.handleLost();
    this.#publishes.handleLost();
    this.#wantOrRelease();
  }

  #tellPhase(): void {
    const { phase } = this.#connection;
    if (phase === this.#toldPhase || (phase === "failed" && !this.#isOver)) return;
    this.#toldPhase = phase;
    const error = phase === "failed" ? this.#failure() : undefined;
    this.observer?.onPhase(phase, error);
    callListener(() => this.#options.onPhase?.(phase, error));
  }

  /** The time until the connection's next deadline, such as the end of a retry delay. */
  protected timeoutMs(now: number): number {
    return this.#connection.pollTimeout(now, this.clock.wall()) ?? Infinity;
  }

  #schedule(): void {
    const now = this.clock.now();
    const nextAt = Math.min(
      now + this.timeoutMs(now),
      this.#repeatAt,
      this.subscriptions.nextAt(now),
      this.#publishes.nextAt(),
    );
    const dueAt = Math.max(now, nextAt);
    // A timer that runs out too early does no harm and costs less than a new one for every frame.
    if (this.#timerAt <= dueAt && dueAt < Infinity) return;
    if (this.#timerAt < Infinity) this.#cancelTimer?.();
    this.#timerAt = dueAt;
    if (dueAt === Infinity) return;
    this.#cancelTimer = this.clock.schedule(dueAt - now, () => this.#handleTimer());
  }

  #handleTimer(): void {
    this.#timerAt = Infinity;
    this.#act((now) => {
      this.#connection.handleTime(now, this.clock.wall());
      if (now >= this.#repeatAt) this.#repeatDropped();
      this.subscriptions.handleTime(now);
      this.#publishes.handleTime(now);
    });
  }

  #listenToPage(): () => void {
    return page.listen(
      () => {
        // It starts again, with its shortest delay.
        this.login.enable(false);
        this.#act((now) => this.#connection.probe(now));
      },
      (isCached) => {
        this.#isHidden = isCached;
        this.#act((now) => {
          if (!isCached) this.#connection.reconnectNow(now);
        });
      },
    );
  }

  #nextId(): string {
    return String(++this.#idCount);
  }

  /** Passes an error to the application's `onError`. */
  report(error: TidingsError): void {
    callListener(() => this.#options.onError?.(error));
  }
}
