/** The queries and mutations of `defineSync`, in a store of either kind. */

import { dirname, join } from "node:path";
import BetterSqlite3 from "better-sqlite3";
import { Kysely, SqliteDialect } from "kysely";
import { z } from "zod";

import { defineSync } from "../../dist/backend/adapters/kysely.js";
import { references } from "../../dist/store.js";
import * as subjects from "./subjects.js";

const BACKEND = "http://backend.invalid/sync";
const api = references();

/** The application's login is the trial's token. */
function userOf(request) {
  const [, payload] = request.headers.get("Authorization").split(".");
  const { sub, exp } = JSON.parse(Buffer.from(payload, "base64url"));
  return (exp + 30) * 1_000 > Date.now() ? { id: sub } : null;
}

/** Each store has a worker of its own. */
function startWorker(trial) {
  const { data, backendToken: token, url } = trial.server;
  const database = trial.own(new BetterSqlite3(join(dirname(data), "notes.db")));
  const db = new Kysely({ dialect: new SqliteDialect({ database }) });
  const sync = defineSync({ db, url, token, user: userOf, onError() {} });
  return sync.handler({
    notes: sync.query({
      run: ({ user }) =>
        db.selectFrom("notes").select(["id", "text"]).where("owner", "=", user.id).orderBy("id"),
      offline: true,
    }),
    add: sync.mutation({
      args: z.object({ topic: z.string(), text: z.string() }),
      async run({ tx, user, args }) {
        await tx
          .insertInto("notes")
          .values({ ...args, owner: user.id })
          .execute();
      },
    }),
  });
}

function withBackend(kind) {
  return {
    ...kind,
    needsToken: true,
    connect(trial) {
      const handle = startWorker(trial);
      async function viaProxy(url, init) {
        if (!String(url).startsWith(BACKEND)) return fetch(url, init);
        await trial.proxy.pass("requests");
        const response = await handle(new Request(url, init));
        await trial.proxy.pass("responses");
        return response;
      }
      const headers = () => ({ Authorization: `Bearer ${trial.token()}` });
      const options = () => ({
        ...trial.options(),
        api,
        backend: BACKEND,
        fetch: viaProxy,
        headers,
      });
      return kind.connect({ options, own: (store) => trial.own(store) });
    },
  };
}

export const query = (kind) =>
  subjects.inStore(withBackend(kind), subjects.postedRows, (store) =>
    subjects.viewOf(store.query(api.notes)),
  );

export const mutate = (kind) => ({
  ...subjects.mutate(withBackend(kind)),
  send: (store, { ann }) => store.mutate(api.add, { topic: ann, text: "mine", colour: "red" }),
});
