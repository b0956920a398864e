/** The link of a client without a store: that of `connect()`, or of a watch of the event log. */

import { BaseLink, type LinkOptions } from "./base-link.js";
import { isReissued } from "./token.js";
import { StreamTransport } from "./transports/sse-transport.js";

export class ClientLink extends BaseLink {
  constructor(options: LinkOptions) {
    super(options, async () => ({ StreamTransport }));
  }

  protected override isSameUser(name: string, previous: string, isRenewal: boolean): boolean {
    return isRenewal && isReissued(name, previous);
  }
}
