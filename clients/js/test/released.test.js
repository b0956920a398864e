/** The entry point and values of version 0.1.0. `types/released.ts` covers types and members. */

import assert from "node:assert/strict";
import { test } from "node:test";

import * as api from "@tidings/client";

test("the package entry point exports every released value", () => {
  for (const name of ["Channel", "Client", "Roster", "TidingsError", "Watch", "connect"]) {
    assert.equal(typeof Reflect.get(api, name), "function", name);
  }
});
