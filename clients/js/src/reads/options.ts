/** The arguments of `connectPage`. */

export interface PageRequest {
  /** In upper case. */
  method: string;
  /** Absolute. */
  url: string;
  headers: Headers;
  /** Empty unless it was given as a string. */
  body: string;
}

export interface PageOptions {
  /** Where the browser reaches Tidings. */
  url: string;
  /**
   * The framework's own reload. It is called again if it throws or rejects. With `key`, it receives
   * the keys that have changed, or an empty list for data that came with the document. Without
   * `key`, it receives `undefined`, and must reload everything that the page shows.
   */
  refresh(keys: string[]): unknown;
  /** True postpones a refresh, as during a navigation. */
  isBusy?: (() => boolean) | undefined;
  /**
   * Which requests to follow. By default, each `GET` to the page's origin. A read can be sent
   * twice, so never accept a write.
   */
  isRead?: ((request: PageRequest) => boolean) | undefined;
  /** Names a read, so that `refresh` learns which have changed. */
  key?: ((request: PageRequest) => string) | undefined;
  /** True if a response with status 200 reports a fault. By default, if it has GraphQL's `errors`. */
  isFailure?: ((body: string) => boolean) | undefined;
}
