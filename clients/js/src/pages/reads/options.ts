/** The arguments of `connectPage`. */

import type { CommonOptions, PageRequest } from "../refetch/options.js";

export interface ConnectOptions<Keys = string[]> extends CommonOptions {
  /**
   * Has the framework load its data again. It is called again if it throws or rejects. With `key`,
   * it receives the keys that have changed, or an empty list for data that came with the document.
   * Without `key`, it receives `undefined`, and must load everything that the page shows.
   */
  refresh?(keys: Keys): unknown;
  /** True postpones a refresh, as during a navigation. */
  isBusy?: (() => boolean) | undefined;
  /**
   * Which requests to follow. By default, each `GET` and GraphQL query to the page's origin or
   * to `origins`. A read can be sent twice, so never accept a write.
   */
  isRead?: ((request: PageRequest) => boolean) | undefined;
  /** Names a read, so that `refresh` learns which have changed. */
  key?: ((request: PageRequest) => string) | undefined;
  /** True if a response with status 200 reports a fault. By default, if it has GraphQL's `errors`. */
  isFailure?: ((body: string) => boolean) | undefined;
}
