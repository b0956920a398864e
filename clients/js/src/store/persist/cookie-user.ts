/**
 * Remembers how the server names the user of the page's cookie, so that each write can name them.
 *
 *     Ann's page connects            `userOf` returns "1", and the server reports `subject ann`
 *     she writes, also offline       the write is stored with the author `subject ann`
 *     Bob signs in in another tab    the cookie is his before `userOf` notices
 *     her write is sent              the server refuses it, and it waits until she returns
 */

import { badRequest, type TidingsError } from "../../connection/errors.js";
import { ANONYMOUS } from "../../connection/expected-user.js";
import type { Storage, StoredCookieUser } from "./storage.js";

export class CookieUser {
  readonly #storage: Storage;
  #known: StoredCookieUser | undefined;

  constructor(storage: Storage) {
    this.#storage = storage;
  }

  async load(): Promise<void> {
    this.#known = await this.#storage.read("cookieUser");
  }

  /** The server's name for the stored `user`. Undefined until it has reported one. */
  nameOf(user: string): string | undefined {
    if (!user) return ANONYMOUS;
    return this.#known?.user === user ? this.#known.name : undefined;
  }

  adopt(user: string, name: string): void {
    if (!user || name === this.nameOf(user)) return;
    this.#known = { user, name };
    void this.#storage.update("cookieUser", (old, storedUser) =>
      storedUser === user ? { user, name } : old,
    );
  }
}

/**
 * Without `userOf`, all users of a cookie would share one set of rows and one queue. Each renewal
 * of an opaque token would hide the queue, which is then never sent.
 */
export function userOfRequired(): TidingsError {
  const fix = "pass `userOf`, which names the user and tenant";
  return badRequest(`a cookie or an opaque token names no user; ${fix}`, { fix });
}
