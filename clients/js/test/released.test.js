/** The released entry points and values. `types/released*.ts` cover types and members. */

import assert from "node:assert/strict";
import { test } from "node:test";

const STORE = "Store createStore queryPages";
const HOOKS = `${STORE} useChannel useConnection useMutation useMutationQueue usePages useQuery
  useRecord`;

const RELEASED = {
  "@tidings/client": "Channel Client Roster TidingsError Watch connect",
  "@tidings/client/drizzle": "live",
  "@tidings/client/events": "EventLog EventLogError TidingsError connectEventLog",
  "@tidings/client/kysely": "live",
  "@tidings/client/live": "rowsOf",
  "@tidings/client/persist": "createOfflineStore keyValueStorage",
  "@tidings/client/prisma": "capture live",
  "@tidings/client/react": `${HOOKS} TidingsProvider useSuspenseQuery`,
  "@tidings/client/record":
    "follow instrument isRefetch liveHandler liveMiddleware liveRouter liveServer scriptTag",
  "@tidings/client/server": "live preload",
  "@tidings/client/solid": `${HOOKS} TidingsProvider`,
  "@tidings/client/store": STORE,
  "@tidings/client/svelte": `${HOOKS} setStore`,
  "@tidings/client/swr": "liveSWR",
  "@tidings/client/tanstack-query": "connectQueryClient",
  "@tidings/client/trpc": "liveLink",
  "@tidings/client/vue": HOOKS,
  "@tidings/client/webtransport": "webTransport",
};

for (const [entryPoint, names] of Object.entries(RELEASED)) {
  test(`${entryPoint} exports every released value`, async () => {
    const api = await import(entryPoint);
    for (const name of names.split(/\s+/)) assert.equal(typeof api[name], "function", name);
  });
}
