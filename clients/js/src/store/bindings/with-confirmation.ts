/**
 * Puts the code for committed writes into the importer's bundle. A bundler drops this file if it is
 * unused, whereas a direct import would add that code to every page's first chunk.
 */

import { followWrite } from "../confirmation.js";
import { Mutations } from "../mutations.js";
import type { Host } from "../resource.js";

export class ConfirmingMutations extends Mutations {
  constructor(host: Host) {
    super(host, followWrite);
  }
}

export function withConfirmation(host: Host): Mutations {
  return new ConfirmingMutations(host);
}
