/** What every driver must do with a refetch's writes. The table `counts` has the column `id`. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { runInScope } from "../../dist/backend/record/context.js";
import { Allowance } from "../../dist/backend/record/read-only/allowance.js";
import { RefetchGuard } from "../../dist/backend/record/read-only/guard.js";
import { Recording } from "../../dist/backend/record/recording.js";

export const INSERT = "insert into counts values (1)";
export const STOPPED = /stopped a write/;

/** Runs `work` as a refetch, and returns its error and what a `PUT` would have sent. */
export async function refetched(work, allowed = []) {
  const recording = new Recording(crypto.randomUUID(), true);
  recording.guard = new RefetchGuard(recording, new Allowance({ allow_writes: allowed }));
  const error = await runInScope({ recording }, async () => void (await work())).catch((e) => e);
  recording.isOver = true;
  return { error, ...JSON.parse(await recording.encode("test", 1)) };
}

/** Calls `start` with a callback, or waits for the `error` or `end` of what that returns. */
export function settled(start) {
  return new Promise((resolve, reject) => {
    const emitter = start((error) => (error ? reject(error) : resolve()));
    emitter?.on?.("error", reject).on("end", resolve);
  });
}

/**
 * `open` returns a client with one connection, as `{ run, writes, abandon }`. `run` takes SQL and
 * returns the rows of a read. Each of `writes` runs `INSERT` in another way. `abandon` inserts into
 * `drafts` and then runs `INSERT`, in a transaction that it leaves open after an error.
 */
export function testReadOnly(name, open, options = {}) {
  test(`${name} stops a refetch's writes, and stays usable`, options, async (t) => {
    const { run, writes, abandon } = await open(t);
    const count = async (table) => (await run(`select id from ${table}`)).length;
    for (const [way, write] of Object.entries(writes)) {
      const { error, stopped, statements } = await refetched(write, [["*", "drafts", "*"]]);
      assert.match(String(error), STOPPED, way);
      const { rows } = statements.find(({ sql }) => /^insert into \S*counts/i.test(sql));
      assert.deepEqual([stopped, rows, await count("counts")], [true, 0, 0], way);

      const allowed = await refetched(write, [["*", "counts", "*"]]);
      assert.deepEqual([allowed.error, await count("counts")], [undefined, 1], way);
      await run("delete from counts");
    }
    if (!abandon) return;
    await run("delete from drafts");
    assert.match(String((await refetched(abandon, [["*", "drafts", "*"]])).error), STOPPED);
    assert.equal(await count("drafts"), 0);
  });
}
