/** Typed names of queries, mutations and channels, as `tidings types` generates them. */

import type { Params } from "../connection/scope.js";
import type { Row } from "./rows.js";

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

/** A mutation with parameters `P`. */
export interface MutationRef<P = object> {
  readonly name: string;
  readonly types?: { mutation: P };
}

/** A channel with parameters `P` and the name `C`. */
export interface ChannelRef<P = Params, C extends string = string> {
  readonly name: C;
  readonly types?: { channel: P };
}

export function nameOf(ref: string | { name: string }): string {
  return typeof ref === "string" ? ref : ref.name;
}
