/**
 * The page's side of `defineSync`. To the store, the backend's query `jobs` is one named `api.jobs`,
 * which it shares, pages and stores like a declared one. Below the store, a router diverts it:
 *
 *     subscribe to query:api.jobs    GET /sync/queries/jobs, then subscribe to its handle
 *     POST mutations/api.rename      POST /sync/mutations/rename
 *     the page's token               POST /sync/token
 */

import { badRequest } from "../../connection/errors.js";
import { type Link, links } from "../../connection/link.js";
import type { StoreOptions } from "../options.js";
import type { OfflineLink } from "../persist/link.js";
import type { Store } from "../store.js";
import { BackendClient } from "./client.js";
import { BackendRouter, type OptionsByName } from "./router.js";
import type { Definitions, Predictions, References } from "./types.js";

export type { References };

/** Returns a reference to each of the backend's queries and mutations. Pass it to the store too. */
export function references<D extends Definitions>(predictions: Predictions<D> = {}): References<D> {
  const $configure = (options: StoreOptions): StoreOptions => {
    const client = new BackendClient(options);
    const token = options.token ?? (() => client.fetchToken());
    const createRouter = (link: Link) =>
      new BackendRouter(link, client, token, predictions as OptionsByName);
    return { ...options, token, createRouter };
  };
  // The page has only the type of the definitions, so any name can be one.
  const members: Record<string | symbol, unknown> = { __proto__: null, $configure };
  return new Proxy(members, {
    get(_, name) {
      if (typeof name === "string") members[name] ??= { name: `api.${name}` };
      return members[name];
    },
  }) as References<D>;
}

/** Asks the backend who the user is. Call it after a sign-in or a change of tenant. */
export function refreshUser(store: Store): void {
  const { router, identity } = links.get(store) as Link & Partial<OfflineLink>;
  if (!(router instanceof BackendRouter)) throw badRequest("the store has no `api` option");
  // A page that has loaded offline only assumes its user, and keeps them until the backend responds.
  if (identity?.source === router.token && !identity.isKnown) identity.renew().catch(() => {});
  else store.setToken(router.token);
}
