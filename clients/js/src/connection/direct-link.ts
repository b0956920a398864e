/**
 * The link of a store without offline storage. It keeps server-rendered rows when the page's first
 * token turns out to be that of the user whom they were read for.
 */

import type { SseLoader } from "./base-link.js";
import { includesClaims, Link, type LinkOptions } from "./link.js";
import { type Reader, readerOf, TOKEN_TIMEOUT_MS, type TokenSource } from "./token.js";

export class DirectLink extends Link {
  readonly #options: LinkOptions;
  /** Whom all server-rendered rows were read for. False if unknown, and after a change of user. */
  #reader: Reader | false | undefined;

  constructor(options: LinkOptions, loadSse: SseLoader) {
    super(options, loadSse);
    this.#options = options;
  }

  /** Notes whom some rows were read for. That user's first token is then no change of user. */
  override expectUser(reader: Reader | undefined): void {
    const merged = { ...this.#reader, ...reader };
    this.#reader = !!reader && includesClaims(merged, this.#reader ?? {}) && merged;
  }

  override setToken(source: TokenSource | undefined, isSameUser?: boolean): void {
    const isAwaited = typeof source === "function" && this.#expectsToken;
    super.setToken(source, isSameUser ?? (isAwaited ? true : undefined));
  }

  protected override isSameUser(name: string): boolean {
    return !!name && !!this.#expectsToken && includesClaims(readerOf(name), this.#reader);
  }

  protected override handleUserChange(isSameUser: boolean): void {
    this.#reader = false;
    if (isSameUser) this.reconnectNow();
    else this.observer?.onUserChange();
  }

  /**
   * An anonymous connection would clear the rows of a user whose login library is still loading, so
   * it waits for `setToken`. A token is expected if the store has a token function, or if the rows
   * were preloaded with a JWT, whose `iss` is then known. Other pages usually have a cookie.
   */
  protected override async beforeDial(): Promise<void> {
    const { iss, sub } = this.#reader || {};
    const isLate = sub && !this.owner.name && (iss !== undefined || this.#options.token);
    if (!isLate || (await this.login.read()) !== "none") return;
    await new Promise<void>((resolve) => this.clock.schedule(TOKEN_TIMEOUT_MS, resolve));
  }

  /** Truthy before the first token, unless a cookie may have given the store another user's rows. */
  get #expectsToken(): unknown {
    return !this.owner.name && this.#reader && (this.#reader.sub || this.#options.token);
  }
}
