/** One user of the tracker on Tidings. */

import { createStore } from "./store.mjs";

/** @type {import("./tracker.mjs").Subscribe} */
export function subscribe(url, { token, project, issue }, listener) {
  const store = createStore({ url, token });
  const queries = { board: { project }, thread: { issue }, mine: {} };
  for (const [name, parameters] of Object.entries(queries)) {
    store.query(name, parameters).subscribe(({ status, rows, error }) => {
      if (error) throw error;
      if (status === "ready") listener(name, rows);
    });
  }
}
