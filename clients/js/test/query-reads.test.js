/** Reads by POST, faults with status 200, and keys that are not live, in each query library. */

import "./support/query-page.js";

import assert from "node:assert/strict";
import { afterEach, beforeEach, describe, mock, test } from "node:test";

import { QueryClient, QueryObserver } from "@tanstack/react-query";
import { liveSWR } from "@tidings/client/swr";
import { connectQueryClient } from "@tidings/client/tanstack-query";
import { createElement } from "react";
import renderer from "react-test-renderer";
import useSWR from "swr";

import {
  closeSockets,
  elapse,
  eventually,
  get,
  getLater,
  rest,
  SCRIPTED,
  scripted,
} from "./support/query-page.js";

const isRead = ({ url, body }) => url.endsWith("/graphql") || body.includes("search");
const OPTIONS = { url: SCRIPTED, isRead };
let keys = 0;

/** Each mounts a key, adds its values to `shown`, and returns a function that unmounts it. */
const LIBRARIES = {
  tanstack(key, queryFn, shown) {
    const client = new QueryClient({ defaultOptions: { queries: { gcTime: Infinity } } });
    connectQueryClient(client, OPTIONS);
    const observer = new QueryObserver(client, { queryKey: [key], queryFn });
    return observer.subscribe(({ data, error }) => shown.add(error ?? data));
  },
  swr(key, fetcher, shown) {
    const config = { use: [liveSWR(OPTIONS)], dedupingInterval: 0, loadingTimeout: 0 };
    function Hook() {
      const { data, error } = useSWR(key, fetcher, config);
      shown.add(error ?? data);
    }
    const root = renderer.create(createElement(Hook));
    return () => root.unmount();
  },
};

const post = (path, body) => getLater(path, { method: "POST", body });
const graphql = async () => (await post("/graphql", '{"query":"{ value }"}')).data.value;

for (const [library, mountKey] of Object.entries(LIBRARIES)) {
  describe(library, () => {
    const unmounts = [];
    let warn;

    beforeEach(() => {
      scripted.reset();
      mock.method(console, "error", () => {});
      warn = mock.method(console, "warn", () => {});
      // The pauses of a held request take no time.
      const { setTimeout } = globalThis;
      mock.method(globalThis, "setTimeout", (run, delayMs) =>
        setTimeout(run, new Error().stack.includes("backOff") ? 0 : delayMs),
      );
    });

    afterEach(async () => {
      for (const unmount of unmounts.splice(0)) unmount();
      await elapse(5000);
      closeSockets();
      mock.restoreAll();
    });

    /** Returns a function that lists the distinct values that the key has had. */
    function mount(load) {
      const shown = new Set();
      unmounts.push(mountKey(`key${++keys}`, load, shown));
      return () => [...shown].filter((value) => value !== undefined);
    }

    async function write(path) {
      scripted.write(path);
      await rest();
    }

    async function assertAtRest() {
      await rest();
      const { length } = scripted.requests;
      await elapse(120_000);
      await rest();
      assert.equal(scripted.requests.length, length);
    }

    const warnings = () => warn.mock.calls.map((call) => call.arguments[0]);

    test("a POST that `isRead` accepts is live, and a write beside it is left alone", async () => {
      const request = async () => {
        await undefined;
        const init = { method: "POST", headers: { "Content-Type": "application/json" } };
        return get(new Request("http://app.test/rpc", { ...init, body: '"search"' }));
      };
      const release = scripted.hold();
      const values = mount(async () => (await request()).value);
      await elapse(0);
      const writes = [post("/rpc", "save"), post("/graphql", '{"query":"mutation { save }"}')];
      release();
      await Promise.all(writes);
      await rest();
      await write("/rpc");
      assert.deepEqual(values(), [0, 1]);
      const recorded = scripted.requests.map(({ isRecorded }) => isRecorded);
      assert.deepEqual(recorded, [true, false, false, true]);
      assert.deepEqual(warnings(), []);
    });

    for (const usual of [undefined, "secret"]) {
      test(`content outlasts a short fault, with ${usual ?? "no"} errors before`, async () => {
        scripted.errors["/graphql"] = usual;
        const values = mount(graphql);
        await rest();
        await write("/graphql");
        await assertAtRest();
        scripted.errors["/graphql"] = "value";
        scripted.write("/graphql");
        // The refetch has started, and will fail.
        const release = scripted.hold();
        await eventually(() => scripted.requests.length === 3);
        scripted.errors["/graphql"] = usual;
        release();
        await rest();
        await write("/graphql");
        assert.deepEqual(values(), [0, 1, 2, 3]);
        await assertAtRest();
      });
    }

    test("a lasting fault is shown, and the key recovers without a write", async () => {
      const values = mount(graphql);
      await rest();
      scripted.errors["/graphql"] = "value";
      scripted.write("/graphql");
      await eventually(() => values().includes(null));
      await rest();
      scripted.errors = {};
      await elapse(60_000);
      await rest();
      assert.deepEqual(values(), [0, null, 1]);
      await assertAtRest();
    });

    test("a key without a recording says why, once", async () => {
      const path = `/${library}`;
      scripted.skipped = { [`${path}/skipped`]: "post_reads" };
      for (let copy = 0; copy < 2; copy++) {
        mount(() => get("/live"));
        mount(() => post(`${path}/rpc`, "list"));
        mount(() => post(`${path}/skipped`, "search"));
        await rest();
        mount(() => getLater(`http://other.test${path}`));
        await rest();
      }
      mount(async () => "local");
      await rest();
      const expected = [
        /POST .*\/rpc .*`isRead`/,
        /POST .*\/skipped .*post_reads/,
        /GET http:\/\/other.test.*`origins`/,
        /"key\d+" .*no request/,
      ];
      const matches = expected.map((pattern) => warnings().filter((text) => pattern.test(text)));
      assert.deepEqual(matches.flat().sort(), warnings().sort());
      assert.deepEqual(
        matches.map(({ length }) => length),
        [1, 1, 1, 1],
      );
    });
  });
}
