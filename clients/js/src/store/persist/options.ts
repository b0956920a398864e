/** The options of an offline store. */

import type { StoreOptions } from "../options.js";
import type { QueryRef } from "../refs.js";
import type { OfflineStorage } from "./storage.js";

export interface OfflineOptions extends StoreOptions {
  /** Separates this store's data from that of others on the origin. The default is `url`. */
  name?: string | undefined;
  /**
   * Names the user, or returns "" if there is none. The default is a JWT's issuer, subject and
   * tenant, or else the token itself. A cookie requires it, and so does a write with such a token.
   */
  userOf?: ((token: string | undefined) => string) | undefined;
  /**
   * The `queries` of `tidings types`. Stored rows are shown only if they have these columns, and
   * `useRecord` can then find a record in a stored result that the page has not opened.
   */
  queries?: Readonly<Record<string, QueryRef<unknown, unknown>>> | undefined;
  /** Replaces IndexedDB, for example with `keyValueStorage(AsyncStorage)`. */
  storage?: OfflineStorage | undefined;
}
