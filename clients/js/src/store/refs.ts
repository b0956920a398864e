/** Typed names of queries, mutations and channels, from `references` or `tidings types`. */

import { jsonOf } from "../connection/limits.js";
import { ofQuery, type Params } from "../connection/scope.js";
import type { Row } from "./rows.js";
import { encodeValue } from "./values.js";

/** The part of JSON Schema that describes a column. Without a member, any value is allowed. */
export interface ValueSchema {
  readonly type?: string | readonly string[];
  readonly enum?: readonly unknown[];
  readonly items?: ValueSchema;
  readonly properties?: Columns;
}

export type Columns = Readonly<Record<string, ValueSchema>>;

/** A query with parameters `P` and rows `R`. `types` exists only for the compiler. */
export interface QueryRef<P = object, R = Row> {
  readonly name: string;
  /** An offline store withholds stored rows that do not have these columns. */
  readonly columns?: Columns;
  readonly types?: { query: P; row: R };
}

/** The last arguments of a query. `Params` can be omitted only if `P` requires no member. */
export type QueryArguments<P, Params, Options> =
  Record<never, never> extends P
    ? [params?: Params, options?: Options]
    : [params: Params | undefined, options?: Options];

/** A mutation with parameters `P`. One of the backend returns a `T`. */
export interface MutationRef<P = object, T = unknown> {
  readonly name: string;
  readonly types?: { mutation: P; result?: T };
}

/** A channel with parameters `P` and the name `C`. */
export interface ChannelRef<P = Params, C extends string = string> {
  readonly name: C;
  readonly types?: { channel: P };
}

export function nameOf(ref: string | { name: string }): string {
  return typeof ref === "string" ? ref : ref.name;
}

/** True for the name or the scope of a query or mutation that the backend defines. */
export function isBackend(nameOrScope: string): boolean {
  return /^(query:)?api\./.test(nameOrScope);
}

/** The JSON of a parameter, or of all. Those for the backend keep their dates, bigints and bytes. */
export function encodeParams(name: string, params: unknown): string | undefined {
  return jsonOf("params", params, isBackend(name) ? encodeValue : undefined);
}

/** The server knows the types of a declared query's parameters, but the backend needs their JSON. */
export function scopeOf(name: string, params: object = {}): string {
  if (!isBackend(name)) return ofQuery(name, params);
  const entries = Object.entries(params).map(([key, value]) => [key, encodeParams(name, value)]);
  return ofQuery(name, Object.fromEntries(entries));
}
