/**
 * Decides whether rows that another deployment has stored suit this page's code.
 *
 * A query's reference from `tidings types` has its columns, and rows are checked against them:
 *
 *     stored row          the code's columns           verdict
 *     { id, title }       id, title                    fits, whichever build stored it
 *     { id, title }       id, title, labels            misfit
 *     { id: 7 }           id, which is now a string    misfit
 *     { id, title }       none, as for a plain name    unknown if another `build` stored it
 *     { id, title }       none, for the backend's      unknown unless this `build` stored it
 */

import { fieldsOf, isFields } from "../../connection/frames.js";
import { prefixOf } from "../../connection/scope.js";
import type { List } from "../draft.js";
import { type Columns, isBackend, type QueryRef, type ValueSchema } from "../refs.js";
import { idOf, type Row } from "../rows.js";
import type { Result, StoredEdit } from "./storage.js";

export type Fit = "fits" | "unknown" | "misfit";

export class Shapes {
  readonly build: string | undefined;
  /** By scope, without the parameters. */
  readonly #columns = new Map<string, Columns>();

  constructor(build: string | undefined, queries: object = {}) {
    this.build = build || undefined;
    for (const query of Object.values(queries)) this.add(query);
  }

  /** Notes the columns of `query`, if it is a reference that has them. */
  add(query: unknown): void {
    const { name, columns } = fieldsOf(query) as Partial<QueryRef>;
    if (name && columns) this.#columns.set(`query:${name}`, columns);
  }

  judge(scope: string, { build, cached }: Result): Fit {
    const columns = this.#columns.get(prefixOf(scope, "?"));
    if (!columns) return this.#isOwn(scope, build) ? "fits" : "unknown";
    return [...cached.values()].every((row) => hasColumns(row, columns)) ? "fits" : "misfit";
  }

  /** Like `judge`, but for a query that the page has not named: without evidence, nothing fits. */
  judgeStrictly(scope: string, result: Result): Fit {
    const hasEvidence = this.build || this.#columns.has(prefixOf(scope, "?"));
    return hasEvidence ? this.judge(scope, result) : "unknown";
  }

  /** False if a stored edit, which `build` has made, would give `list` a row of another shape. */
  allows(list: List, { key, row, at, mapping }: StoredEdit, build: string | undefined): boolean {
    if (!row || (build && build === this.build)) return true;
    if (mapping) return mapping === list.mapping;
    const isWhole = at !== undefined && !list.synced.has(idOf(key));
    const columns = this.#columns.get(prefixOf(list.scope, "?"));
    if (columns) return hasColumns(row, columns, isWhole);
    if (this.#isOwn(list.scope, build) || !isWhole) return true;
    // The list's own rows are the only evidence. Stale ones may be as old as the edit.
    const [sample] = list.synced.rows;
    return sample ? Object.keys(sample).every((name) => name in row) : list.status === "stale";
  }

  #isOwn(scope: string, build: string | undefined): boolean {
    return build === this.build && (!!build || !isBackend(scope));
  }
}

/** Further columns do no harm. Unless the row `isWhole`, neither do missing ones. */
function hasColumns(row: Row, columns: Columns, isWhole = true): boolean {
  return Object.entries(columns).every(([name, schema]) =>
    Object.hasOwn(row, name) ? matches(row[name], schema) : !isWhole,
  );
}

function matches(value: unknown, schema: ValueSchema): boolean {
  if (schema.enum?.length) return schema.enum.includes(value);
  const types = [schema.type ?? []].flat().map((type) => (type === "integer" ? "number" : type));
  if (types.length > 0 && !types.includes(typeOf(value))) return false;
  if (Array.isArray(value)) return value.every((item) => matches(item, schema.items ?? {}));
  return !isFields(value) || hasColumns(value, schema.properties ?? {});
}

function typeOf(value: unknown): string {
  if (value === null) return "null";
  return Array.isArray(value) ? "array" : typeof value;
}
