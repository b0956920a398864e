/** Rows keep their type through `preload`, `useSuspenseQuery` and `usePages`. */

import { type PageRange, usePages, useQuery, useSuspenseQuery } from "@tidings/client/react";
import { live, preload } from "@tidings/client/server";
import * as solid from "@tidings/client/solid";
import { createStore, queryPages } from "@tidings/client/store";

interface Issue {
  id: number;
}
declare const issues: {
  name: string;
  types?: { query: { project: number; limit: number; after_id?: number }; row: Issue };
};

const preloaded = await preload(issues, { project: 1, limit: 50 }, { cookie: null });
const load = (range: PageRange) => live<Issue>(`select ${range.limit}`, { public: true });
const first = await load({ limit: 50 });

export function useLists(): (readonly Issue[])[] {
  // @ts-expect-error: a backend's query needs `load`
  usePages(first, { by: ["id"] });
  // @ts-expect-error: `project` is missing
  usePages(issues, {}, { by: ["id"] });
  return [
    useQuery(preloaded, { keepPrevious: true }).rows,
    useSuspenseQuery(preloaded).rows,
    useSuspenseQuery(issues, { project: 1, limit: 5 }).rows,
    usePages(preloaded, { by: ["id"] }).rows,
    usePages(issues, { project: 1 }, { by: ["id"] }).rows,
    usePages(first, { by: ["id"], load }).rows,
    solid.usePages(() => first, { by: ["id"], load })().rows,
    solid.useQuery(preloaded)().rows,
    queryPages(createStore(), issues, { project: 1 }, { by: ["id"], size: 20 }).get().rows,
  ];
}
