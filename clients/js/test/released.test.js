/** The released entry points and values. `types/released*.ts` cover types and members. */

import assert from "node:assert/strict";
import { test } from "node:test";

const STORE = "Store createStore";
const HOOKS = `${STORE} TidingsProvider useChannel useConnection useMutation useMutationQueue
  useQuery useRecord`;

const RELEASED = {
  "@tidings/client": "Channel Client Roster TidingsError Watch connect",
  "@tidings/client/events": "EventLog EventLogError TidingsError connectEventLog",
  "@tidings/client/persist": "createOfflineStore",
  "@tidings/client/react": HOOKS,
  "@tidings/client/solid": HOOKS,
  "@tidings/client/store": STORE,
  "@tidings/client/webtransport": "webTransport",
};

for (const [entryPoint, names] of Object.entries(RELEASED)) {
  test(`${entryPoint} exports every released value`, async () => {
    const api = await import(entryPoint);
    for (const name of names.split(/\s+/)) assert.equal(typeof api[name], "function", name);
  });
}
