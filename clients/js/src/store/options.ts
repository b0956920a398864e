/** The options of a store. */

import type { LinkOptions } from "../connection/link.js";

export interface StoreOptions extends LinkOptions {
  /** Where your backend serves the `handler` of `defineSync`, such as `"/sync"`. */
  backend?: string | URL | undefined;
  /** The result of `references`. It needs `backend`. */
  api?: Api | undefined;
  /** Returns headers for each request to `backend`, if your login is not a cookie. */
  headers?: (() => HeadersInit | Promise<HeadersInit>) | undefined;
}

/** It brings the code for the backend, so that a page without one does not load that. */
export interface Api {
  $configure<O extends StoreOptions>(options: O): O;
}

export function configured<O extends StoreOptions>(options: O): O {
  return options.api?.$configure(options) ?? options;
}
