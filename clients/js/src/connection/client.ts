/**
 * The client: one connection for all watches and channels of a page.
 *
 * Making one costs nothing: no timer, socket or listener exists before something is watched or
 * published, so it may be made while a page is rendered on a server. When nothing is watched any
 * more the connection is closed.
 */

import { registerChangeReaders } from "./changes.js";
import { ClientLink } from "./client-link.js";
import { type BaseLink, links, type LinkOptions } from "./base-link.js";
import { Channel, type ChannelHost, type ChannelNotice, type ChannelOptions } from "./channels/channel.js";
import { closedError, type TidingsError } from "./errors.js";
import { Watch, type WatchOptions } from "./watch.js";
import type { Phase } from "./connection.js";
import type { EventsOf } from "./declarations.js";
import type { Notice } from "./notice.js";
import type { Params } from "./scope.js";
import type { TokenSource } from "./token.js";
import { readJson } from "./channels/read-json.js";
import { Roster } from "./channels/roster.js";
import { lazy } from "./subscription.js";

registerChangeReaders();
lazy.Roster = Roster;

/** How to reach a server, and what to be told of the connection. */
export interface ConnectOptions extends LinkOptions {}

/** A store of `createStore` or `createOfflineStore`. */
interface Store {
  readonly id: string;
  connection(): unknown;
}

/** Makes a client. Nothing is opened before it is used. Given a store, it shares its connection. */
export function connect(options: ConnectOptions | Store = {}): Client {
  return new Client(options);
}

/** See the module. */
export class Client {
  readonly #link: BaseLink;
  readonly #host: ChannelHost;
  readonly #open = new Set<{ close(): void }>();
  #isClosed = false;

  constructor(options: ConnectOptions | Store) {
    const link = links.get(options) ?? new ClientLink(options as ConnectOptions);
    this.#link = link;
    this.#host = {
      clock: link.clock,
      random: link.random,
      owner: link.owner,
      join: (follower) => link.join(follower),
      leave: (follower) => link.leave(follower),
      retry: (scope) => link.retry(scope),
      forget: (each) => this.#open.delete(each),
      publish: async (...event) => {
        this.#checkOpen();
        return link.publish(...event);
      },
      readJson: (url, signal) => readJson(link, url, signal),
    };
  }

  /** Where the connection stands. */
  get phase(): Phase {
    return this.#link.phase;
  }

  /** Why the connection has failed or is being retried. A successful connection clears it. */
  get lastError(): TidingsError | undefined {
    return this.#link.lastError;
  }

  /**
   * A random, private ID that lasts as long as this client. A backend that publishes with it as
   * `exclude` withholds the event from this client.
   */
  get id(): string {
    return this.#link.id;
  }

  /**
   * Which member of its channels this client is: the `id` in their rosters. Another one after each
   * reconnect; undefined before the first connection, and over streams, where no server tells it.
   * `Roster.self` works on both transports.
   */
  get session(): string | undefined {
    return this.#link.member;
  }

  /** Follows one scope or several of one feed; with a callback it starts at once. */
  watch(
    scopes: string | readonly string[],
    options?: WatchOptions,
    listener?: (notice: Notice) => void,
  ): Watch {
    this.#checkOpen();
    return this.#keep(new Watch(this.#host, scopes, options, listener));
  }

  /** Follows a declared channel; with a callback it starts at once. */
  channel<T = unknown, C extends string = string>(
    name: C,
    params: Params = {},
    options?: ChannelOptions<T>,
    listener?: (notice: ChannelNotice<T>) => void,
  ): Channel<T, EventsOf<C>> {
    this.#checkOpen();
    return this.#keep(new Channel(this.#host, name, params, options, listener));
  }

  /** Gives up the connection there is and dials at once; brings back one that has failed. */
  reconnectNow(): void {
    this.#link.reconnectNow();
  }

  /** Takes another token, after a sign-in or out; what was refused is asked for again. */
  setToken(token: TokenSource | undefined): void {
    this.#link.setToken(token);
  }

  /** Ends every watch and channel and the connection; this client can't be used again. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    for (const each of this.#open) each.close();
    this.#link.close();
  }

  #keep<W extends { close(): void }>(each: W): W {
    this.#open.add(each);
    return each;
  }

  #checkOpen(): void {
    if (this.#isClosed) throw closedError("client");
  }
}
