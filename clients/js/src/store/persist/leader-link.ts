/** The connection of the leading tab. It lasts no longer than one user, whom `Identity` checks. */

import type { SseLoader } from "../../connection/base-link.js";
import type { TidingsError } from "../../connection/errors.js";
import { Link, type LinkOptions } from "../../connection/link.js";
import { userOfRequired } from "./cookie-user.js";
import type { Identity } from "./identity.js";

export class LeaderLink extends Link {
  readonly #identity: Identity;

  constructor(options: LinkOptions, loadSse: SseLoader, identity: Identity) {
    super(options, loadSse);
    this.#identity = identity;
  }

  /** Its token source rejects another user's token, and `userOf` may accept one of another name. */
  protected override isSameUser(): boolean {
    return true;
  }

  protected override refuseCookie(): TidingsError | undefined {
    return this.#identity.hasUserOf ? undefined : userOfRequired();
  }

  /** A socket takes the current cookies, and sends the waiting events as soon as it is live. */
  protected override beforeDial(): Promise<void> {
    // If the user has changed, that has closed this link.
    return this.#identity.verify().catch(() => {});
  }
}
