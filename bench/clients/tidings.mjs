/** One Tidings client. The harness bundles `store.mjs` from `clients/js`. */

import { createStore } from "./store.mjs";

/** @type {import("./main.mjs").Subscribe} */
export function subscribe(url, list, listener) {
  createStore({ url })
    .query("todos", { list })
    .subscribe(({ rows, error }) => {
      if (error) throw error;
      listener(rows);
    });
}
