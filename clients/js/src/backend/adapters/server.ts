/** Makes plain SQL live, preloads declared queries, and publishes. Import this only in a backend. */

import type { LiveQuery } from "../../store/live/query.js";
import type { Row } from "../../store/rows.js";
import { encodeParam } from "./params.js";
import { type LiveOptions, post, refusal, type While } from "./post.js";

export type { PreloadedQuery } from "../../store/bindings/preloaded.js";
export { type PreloadOptions, preload } from "./preload.js";
export {
  type ChannelMessage,
  createPublisher,
  type HoldStatus,
  type KeyOptions,
  type Publisher,
  type PublisherOptions,
  type StreamOptions,
} from "./publisher.js";
export type { HoldMessage, HoldPublished, StreamWriter } from "./stream-writer.js";
export type { LiveOptions, LiveQuery };

/** SQL with `$1` placeholders, or `?` on SQLite. `{ text, values }` is as in node-postgres. */
export type Statement =
  | string
  | { readonly sql: string; readonly params?: readonly unknown[] }
  | { readonly text: string; readonly values?: readonly unknown[] };

/** Returns JSON for the page's `useQuery`. Rows have JSON values, as in a declared query. */
export async function live<R = Row>(
  statement: Statement,
  options: LiveOptions & While<Statement>,
): Promise<LiveQuery<R>> {
  const { sql, params } = encodeStatement(statement);
  const gate = options?.while === undefined ? undefined : encodeStatement(options.while);
  return (await post(sql, params, { ...options, gate })).live;
}

function encodeStatement(statement: Statement): { sql: string; params: string[] } {
  const parts: Row = typeof statement === "string" ? { sql: statement } : { ...statement };
  const sql = parts.sql ?? parts.text;
  const params = parts.params ?? parts.values ?? [];
  if (typeof sql !== "string" || !Array.isArray(params)) {
    throw refusal("it is not a statement", "pass a string or { sql, params: [] }");
  }
  return { sql, params: params.map(encodeParam) };
}
