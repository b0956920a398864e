/** The store as the guide first creates it. `page.tsx` has the final one. */

import { createStore, references } from "@tidings/client/react";
import type { api as backend } from "./sync.ts";

declare const url: string;

const api = references<typeof backend>();
const store = createStore({ url, backend: "/sync", api });

export { store };
