/**
 * Serves a page with rows that the ORM reads itself, while Tidings is down or cannot update them.
 *
 * The result is a live query whose handle no server accepts. The page shows its rows as `stale`
 * and subscribes as usual. Once Tidings is back, it reports the handle as expired, and the page
 * calls `renew`. No page polls the application during the outage.
 *
 * Only Tidings knows the statement's columns, so the mapping is inferred from the values: the rows
 * `[{ id: 7, at: Date }]` become `[[7, 1767225600000]]` with `{ object: { id: 0, at: [1, "date"] } }`.
 */

import { TidingsError } from "../../connection/errors.js";
import { randomId } from "../../connection/random-id.js";
import type { Decoder } from "../../store/live/decoder.js";
import { MAPPING_VERSION } from "../../store/live/mapping.js";
import type { LiveQuery } from "../../store/live/query.js";
import { isPlain } from "../../store/rows.js";
import { chain } from "./connection.js";
import {
  GATE_CLOSED,
  type GatedOptions,
  type LiveOptions,
  readerOf,
  refusesOnlyUpdates,
  warnOnce,
} from "./post.js";

/** The server's default. */
const TTL_S = 3_600;

/** Rethrows `error` unless {@link canFallBack} accepts it, and a page can decode the rows. */
export async function fallBack(
  error: unknown,
  statement: readonly [sql: string, params: readonly unknown[]],
  options: GatedOptions,
  read: () => PromiseLike<unknown>,
): Promise<LiveQuery<never>> {
  if (!canFallBack(error, options)) throw error;
  if (options.gate && !(await options.gate.hasRow?.())) {
    throw new TidingsError("not-permitted", `not permitted: ${GATE_CLOSED}`, {
      detail: GATE_CLOSED,
    });
  }
  const rows = [(await read()) ?? []].flat();
  const codec = codecOf(rows);
  if (!codec) throw error;
  if (error.retry) {
    console.warn(`Tidings: the rows are served, but are not live yet: ${error.message}`);
  } else {
    warnOnce(`the rows are served as stale: ${error.message}`, options.name || statement[0]);
  }
  return {
    stale: true,
    handle: `unavailable-${randomId()}`,
    id: await digest([statement, options.user, options.tenant]),
    cursor: "",
    expires_at: new Date(Date.now() + TTL_S * 1_000).toISOString(),
    ttl_s: TTL_S,
    plan: "re-executed",
    columns: [{ name: "value" }],
    reader: readerOf(options),
    // An optimistic edit by primary key must not match the row at that index.
    rows: rows.map((row, index) => ({ key: [`#${index}`], row: { value: codec.encode(row) } })),
    mapping: { version: MAPPING_VERSION, row: chain(0, codec.decoder) },
  };
}

/** The ORM's connection would ignore a role, claims or a schema, and so could return other rows. */
export function canFallBack(error: unknown, options: LiveOptions): error is TidingsError {
  if (!(error instanceof TidingsError && (error.retry || refusesOnlyUpdates(error)))) return false;
  return [options.role, options.claims, options.schema].every((option) => option === undefined);
}

interface Codec {
  encode(value: unknown): unknown;
  readonly decoder: Decoder;
}

/** Undefined if no one decoder restores all of `samples`. */
function codecOf(samples: readonly unknown[]): Codec | undefined {
  const values = samples.filter((value) => value !== null);
  const codec = <T>(decoder: Decoder, encode: (value: T) => unknown): Codec => ({
    decoder,
    encode: (value) => (value === null ? null : encode(value as T)),
  });
  if (values.every(isJson)) return codec([], (value) => value);
  if (values.every((value) => value instanceof Date)) return codec("date", Number);
  if (values.every((value) => typeof value === "bigint")) return codec("bigint", String);
  if (values.every((value) => typeof value === "number")) return codec("number", String);
  if (values.every((value) => value instanceof Uint8Array)) {
    return codec(values[0]?.constructor === Uint8Array ? "bytes" : "buffer", toHex);
  }
  if (values.every(Array.isArray)) {
    const item = codecOf(values.flat());
    return item && codec({ each: item.decoder }, (items: unknown[]) => items.map(item.encode));
  }
  if (!values.every(isRecord)) return undefined;
  const members: [name: string, codec: Codec][] = [];
  for (const name of new Set(values.flatMap(Object.keys))) {
    const member = codecOf(values.map((value) => value[name]));
    if (!member) return undefined;
    members.push([name, member]);
  }
  const decoders = members.map(([name, { decoder }], index) => [name, chain(index, decoder)]);
  return codec({ object: Object.fromEntries(decoders) }, (value: Record<string, unknown>) =>
    members.map(([name, member]) => member.encode(value[name])),
  );
}

/** The rows of `node:sqlite` have no prototype. */
function isRecord(value: unknown): value is Record<string, unknown> {
  return isPlain(value) || (Object(value) === value && Object.getPrototypeOf(value) === null);
}

function isJson(value: unknown): boolean {
  if (Array.isArray(value) || isPlain(value)) return Object.values(value).every(isJson);
  return value === null || Number.isFinite(value) || ["string", "boolean"].includes(typeof value);
}

function toHex(bytes: Uint8Array): string {
  return `\\x${Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("")}`;
}

/** Equal statements need equal IDs, by which a page backs off from repeated renewals. */
async function digest(value: unknown): Promise<string> {
  const json = JSON.stringify(value, (_key, part) => (typeof part === "bigint" ? `${part}` : part));
  const hash = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(json));
  return toHex(new Uint8Array(hash)).slice(2);
}
