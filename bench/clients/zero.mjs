/** One Zero client, and its declarations of the table and the query. */

import {
  createBuilder,
  createSchema,
  defineQueries,
  defineQuery,
  number,
  string,
  table,
  Zero,
} from "@rocicorp/zero";

const todos = table("todos").columns({ id: number(), list: number(), title: string() });
export const schema = createSchema({ tables: [todos.primaryKey("id")] });
const builder = createBuilder(schema);
export const queries = defineQueries({
  todos: defineQuery(({ args }) =>
    builder.todos.where("list", args).orderBy("id", "asc").limit(50),
  ),
});

/** @type {import("./main.mjs").Subscribe} */
export function subscribe(url, list, listener) {
  new Zero({ cacheURL: url, schema, kvStore: "mem", storageKey: `${list}`, logLevel: "error" })
    .materialize(queries.todos(list))
    .addListener(listener);
}
