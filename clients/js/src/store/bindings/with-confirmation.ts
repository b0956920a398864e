/**
 * Puts the code for committed writes into the importer's bundle. A bundler drops this file if it is
 * unused, whereas a direct import would add that code to every page's first chunk.
 */

import { followWrite } from "../confirmation.js";
import type { FollowWrite } from "../mutations.js";

/** Not a re-export, which a bundler would resolve to a direct import. */
export const followBundled: FollowWrite = followWrite;
