/** Determines the user of a token source, and keeps other users' tokens from being used for it. */

import type { Clock } from "../../connection/clock.js";
import { renewalFailed, type TidingsError, userChanged } from "../../connection/errors.js";
import type { Link } from "../../connection/link.js";
import { type TokenGetter, type TokenSource, tokenGetter } from "../../connection/token.js";
import { digest, formerNameOf, nameOf } from "./names.js";
import type { OfflineOptions } from "./options.js";
import type { Storage, StoredWrite, UsersByClaim } from "./storage.js";
import type { Tenants } from "./tenants.js";

/** How long a token function has before the device's last user is assumed. */
const TOKEN_WAIT_MS = 3_000;

type Token = string | undefined;

export class Identity {
  readonly source: TokenSource | undefined;
  readonly #getToken: TokenGetter;
  readonly #userOf: (token: Token) => string;
  /** Absent if the application names its users. */
  readonly #tenants: Tenants | undefined;
  readonly #onChange: (identity: Identity) => void;
  /** Empty for an anonymous user, and otherwise a digest. It never changes once it is set. */
  #user: string | undefined;
  /** The name of the first token. */
  #name: string | undefined;
  /** The first token, whose default name changes when the tenant claim becomes known. */
  #first: { token: Token } | undefined;
  /** The user under which a release without tenants has stored this one's writes. */
  #formerUser: string | undefined;
  #latest: Promise<Token> | undefined;
  /** The latest token that the function has returned for this user. */
  #accepted: Token;
  #hasToken: boolean;

  /** `onChange` is called when `userOf` names another user. */
  constructor(
    source: TokenSource | undefined,
    clock: Clock,
    onChange: (identity: Identity) => void,
    { userOf }: OfflineOptions,
    tenants: Tenants,
  ) {
    this.source = source;
    this.#getToken = tokenGetter(source, clock);
    this.#hasToken = !!source;
    this.#userOf = userOf ?? ((token) => nameOf(token, tenants.claim));
    this.#tenants = userOf ? undefined : tenants;
    this.#onChange = onChange;
  }

  /** True once a token has named the user. Until then, they are unknown or assumed. */
  get isKnown(): boolean {
    return this.#formerUser !== undefined;
  }

  /** False if only a cookie can authenticate the user. */
  get hasToken(): boolean {
    return this.#hasToken;
  }

  get hasUserOf(): boolean {
    return !this.#tenants;
  }

  /** True if a cookie authenticates the user, and `userOf` names them. */
  get isNamedCookie(): boolean {
    return this.hasUserOf && !this.#hasToken;
  }

  /** The tenant claim has become known, so the latest token may turn out to be another user's. */
  recheck(): void {
    this.#latest?.then((token) => this.#check(token)).catch(() => {});
  }

  /**
   * A source for one connection. Unless `isFresh`, it starts with the latest token, because a
   * function may return a new opaque token, and therefore another user, each time it is called.
   * `onRenewed` is called before each later token is returned.
   */
  token(isFresh?: boolean, onRenewed?: () => void): TokenSource | undefined {
    if (typeof this.source !== "function") return this.source;
    let calls = 0;
    return () => (calls++ === 0 && !isFresh && this.#latest) || this.renew(onRenewed);
  }

  /** Rejects if the user has changed. Without a token that can happen at any time, by a cookie. */
  async verify(): Promise<void> {
    if (!this.#hasToken) await Promise.resolve().then(() => this.#check());
  }

  /**
   * Returns the user. If the source fails or is slow, as when offline, the last user of `fallback`
   * is assumed, unless the token has been replaced since. Rejects if that leaves no user.
   */
  async resolve(link: Link, fallback?: Storage): Promise<string> {
    let error: TidingsError | undefined;
    const ask = () =>
      (this.#latest ?? this.renew()).catch((cause) => {
        error = renewalFailed(cause);
        link.report(error);
      });
    const first = ask();
    const timeout = new Promise<void>((resolve) => link.clock.schedule(TOKEN_WAIT_MS, resolve));
    await Promise.race([first, timeout]);
    if (this.#user === undefined && !(await fallback?.read("userUnknown"))) {
      const last = await fallback?.read("user");
      this.#user ??= last;
    }
    if (this.#user === undefined) await first;
    // A single failure does not refuse the writes that are waiting.
    if (this.#user === undefined) await ask();
    if (this.#user === undefined) throw error;
    return this.#user;
  }

  /** Moves the writes that were stored without a tenant. One that names no claims is this user's. */
  async adoptWrites(storage: Storage): Promise<void> {
    const ownUser = this.#user;
    if (!ownUser) return;
    if (this.isNamedCookie) {
      // A write without a user was stored before the application passed `userOf`.
      return moveWrites(storage, ({ user, author }) => (user || author ? user : ownUser));
    }
    const tenants = this.#tenants;
    const formerUser = tenants?.isTaken(this.#formerUser) ? ownUser : (this.#formerUser ?? ownUser);
    if (!tenants || (formerUser === ownUser && !tenants.claim)) return;
    await moveWrites(storage, (write) => {
      const isInherited = write.user === formerUser && !write.usersByClaim;
      return isInherited ? ownUser : tenants.userOf(write);
    });
  }

  /** See {@link Tenants.usersByClaim}. It is for the latest token that was this user's. */
  usersByClaim(): Promise<UsersByClaim> | undefined {
    const token = typeof this.source === "string" ? this.source : this.#accepted;
    return this.#tenants?.usersByClaim(token);
  }

  /** Takes a token from the source. Rejects if it is another user's. */
  renew(onRenewed?: () => void): Promise<Token> {
    const request = this.#getToken().then(async (token) => {
      await this.#check(token);
      this.#accepted = token;
      this.#hasToken = !!token;
      onRenewed?.();
      return token;
    });
    this.#latest = request;
    request.catch(() => {
      this.#latest = undefined;
    });
    return request;
  }

  async #check(token?: Token): Promise<void> {
    const tenants = this.#tenants;
    const ready = tenants?.ready;
    tenants?.renewals.add(token);
    if (token) await ready;
    const name = this.#userOf(token);
    this.#first ??= { token };
    this.#name = tenants ? this.#userOf(this.#first.token) : (this.#name ?? name);
    // Another user's rows could arrive while a digest is computed, so names are compared first.
    if (name === this.#name) {
      const formerName = tenants ? formerNameOf(token) : name;
      const digested = await digest(name);
      const user = tenants?.storedUserOf(digested) ?? digested;
      const formerUser = formerName === name ? user : await digest(formerName);
      // The tenant claim has become known meanwhile.
      if (ready !== tenants?.ready) return this.#check(token);
      this.#user ??= user;
      if (user === this.#user) this.#formerUser ??= formerUser;
      // A cookie can change during the digest too.
      if (user === this.#user && this.#userOf(token) === name) return;
    }
    this.#onChange(this);
    throw userChanged();
  }
}

/** Moves each stored write to the queue of the user whom `userOf` returns. */
async function moveWrites(storage: Storage, userOf: (write: StoredWrite) => string): Promise<void> {
  for (const write of (await storage.readWrites()) ?? []) {
    const user = userOf(write);
    if (user === write.user) continue;
    await storage.saveWrite({ ...write, user, version: write.version + 1 });
  }
}
