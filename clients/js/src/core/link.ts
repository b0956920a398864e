/**
 * A store's link. It loads the SSE transport on demand, so a page whose WebSocket works never
 * fetches that code. `connect()` does not import this module, and has SSE built in.
 */

import { BaseLink, type LinkOptions } from "./base-link.js";

export { type LinkObserver, type LinkOptions, links } from "./base-link.js";

export class Link extends BaseLink {
  constructor(options: LinkOptions) {
    super(options, () => import("../transports/sse-transport.js"));
  }
}
