/**
 * Turns the rows that the server sends into an ORM's rows. See docs/protocol/live-mapping.md.
 *
 * With the columns `id`, `at` and `tags`, the decoder
 *
 *     { object: { id: 0, at: [1, "date"], tags: [2, { each: { object: { name: 0 } } }] } }
 *
 * turns `[7, "2026-01-02", [["bug"]]]` into `{ id: 7, at: Date, tags: [{ name: "bug" }] }`.
 */

import { badRequest } from "../core/errors.js";
import type { Origin } from "../store/origins.js";
import type { Row } from "../store/rows.js";
import { CONVERSIONS, inZone } from "./conversions.js";
import type { LiveQuery } from "./query.js";

export type Decoder =
  | number
  | keyof typeof CONVERSIONS
  | Decoder[]
  | { object: Record<string, Decoder>; nullIf?: Decoder }
  | { tuple: Decoder[] }
  | { first: [Decoder, Decoder] }
  | { each: Decoder }
  | { leaves: Decoder }
  | { lookup: Record<string, unknown> }
  | { replace: [pattern: string, text: string] }
  | { fixed: number }
  | { precision: number }
  | { scale: number }
  | { equals: number }
  | { zone: string };

export interface Mapping {
  readonly version: number;
  readonly row: Decoder;
  /** The response's origins, as paths in the mapped rows. */
  readonly origins?: readonly Origin[];
}

export const MAPPING_VERSION = 1;

/** The rows that a live query had when it was created, as its ORM returns them. */
export function rowsOf<R>(query: LiveQuery<R>): R[] {
  return query.rows.map(({ row }) => mapRow(query, row));
}

export function mapRow<R>({ columns, mapping }: LiveQuery<R>, row: Row): R {
  if (!mapping) return row as R;
  if (mapping.version !== MAPPING_VERSION) throw unsupported({ version: mapping.version });
  const values = columns.map(({ name }) => row[name]);
  return decode(mapping.row, values) as R;
}

export function decode(decoder: Decoder, input: unknown): unknown {
  if (input === null) return null;
  if (typeof decoder === "number") return (input as unknown[])[decoder];
  if (typeof decoder === "string") {
    if (!Object.hasOwn(CONVERSIONS, decoder)) throw unsupported(decoder);
    return (CONVERSIONS[decoder] as (input: unknown) => unknown)(input);
  }
  if (Array.isArray(decoder)) {
    return decoder.reduce<unknown>((value, step) => decode(step, value), input);
  }
  if ("object" in decoder) {
    if (decode(decoder.nullIf ?? [], input) === null) return null;
    const members = Object.entries(decoder.object);
    return Object.fromEntries(members.map(([name, member]) => [name, decode(member, input)]));
  }
  if ("tuple" in decoder) return decoder.tuple.map((element) => decode(element, input));
  if ("first" in decoder) return decode(decoder.first[0], input) ?? decode(decoder.first[1], input);
  if ("each" in decoder) return (input as unknown[]).map((item) => decode(decoder.each, item));
  if ("leaves" in decoder) {
    return decode(Array.isArray(input) ? { each: decoder } : decoder.leaves, input);
  }
  if ("lookup" in decoder) {
    return Object.hasOwn(decoder.lookup, String(input)) ? decoder.lookup[String(input)] : input;
  }
  if ("replace" in decoder) {
    return String(input).replace(new RegExp(decoder.replace[0]), decoder.replace[1]);
  }
  if ("fixed" in decoder) return Number(input).toFixed(decoder.fixed);
  if ("precision" in decoder) return Number(input).toPrecision(decoder.precision);
  if ("scale" in decoder) return Number(input) * decoder.scale;
  if ("equals" in decoder) return Number(input) === decoder.equals;
  if ("zone" in decoder) return inZone(input as Date, decoder.zone);
  throw unsupported(decoder);
}

function unsupported(part: unknown): Error {
  return badRequest(`unsupported row mapping: ${JSON.stringify(part)}`, {
    fix: "reload the page, or update its @tidings/client",
  });
}
