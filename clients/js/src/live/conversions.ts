/** The conversions of single values that a row mapping can name. */

import { isPlain } from "../store/rows.js";

const DAY_MS = 86_400_000;

export const CONVERSIONS = {
  string: String,
  number: Number,
  boolean: Boolean,
  bigint: BigInt,
  integer: (value: unknown) => (typeof value === "string" ? Number.parseInt(value, 10) : value),
  parse: JSON.parse,
  stringify: JSON.stringify,
  tryParse,
  parseNested,
  camelCaseKeys,
  date,
  decimal,
  bytes: (value: unknown) => binary(value, Uint8Array),
  buffer: (value: unknown) => binary(value, Reflect.get(globalThis, "Buffer") ?? Uint8Array),
  utf8: (value: Uint8Array | string) =>
    typeof value === "string" ? value : new TextDecoder().decode(value),
};

function tryParse(value: unknown): unknown {
  try {
    return typeof value === "string" ? JSON.parse(value) : value;
  } catch {
    return value;
  }
}

/** Parses every string that holds a JSON array or object, at any depth. */
function parseNested(input: unknown): unknown {
  const value = typeof input === "string" && /^[[{]/.test(input) ? tryParse(input) : input;
  if (Array.isArray(value)) return value.map(parseNested);
  if (!isPlain(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, parseNested(item)]));
}

/** Like Kysely's plugin, this does not enter an array that is directly inside another. */
function camelCaseKeys(value: unknown): unknown {
  if (!isPlain(value)) return value;
  const members = Object.entries(value).map(([key, item]) => [
    camelCase(key),
    Array.isArray(item) ? item.map(camelCaseKeys) : camelCaseKeys(item),
  ]);
  return Object.fromEntries(members);
}

export function camelCase(name: string): string {
  return name.replace(/(?<=_)[^_]/g, (letter) => letter.toUpperCase()).replace(/(?!^)_/g, "");
}

/** A time without a zone is in UTC, whatever the browser's zone is. */
function date(value: string | number): Date {
  return new Date(typeof value === "string" ? value.replace(/[T ]([\d:.]+)$/, "T$1Z") : value);
}

/** Prints small decimals as Python does: `0.00000012` becomes `1.2E-7`. */
function decimal(value: unknown): string {
  const match = /^(-?)0\.(0{6,})(\d)(\d*)$/.exec(String(value));
  if (!match) return String(value).replace("e", "E");
  const [, sign, zeros = "", first, rest] = match;
  return `${sign}${first}${rest && "."}${rest}E-${zeros.length + 1}`;
}

/** Decodes `\x00ff`. Other values stay, because a SQLite column can hold any type. */
function binary(value: unknown, type: { from(bytes: number[]): Uint8Array }): unknown {
  if (typeof value !== "string" || !/^\\x[0-9a-f]*$/.test(value)) return value;
  const pairs = value.slice(2).match(/../g) ?? [];
  return type.from(pairs.map((pair) => Number.parseInt(pair, 16)));
}

const zoneFormats = new Map<string, Intl.DateTimeFormat>();

/**
 * The instant at which clocks in `timeZone` show what `wall` shows in UTC. As in `new Date(year,
 * month, …)`, a time that is skipped or repeated has the offset from before the transition.
 */
export function inZone(wall: Date, timeZone: string): Date {
  const time = wall.getTime();
  if (Number.isNaN(time)) return wall;
  const format =
    zoneFormats.get(timeZone) ??
    new Intl.DateTimeFormat("en", { timeZone, timeZoneName: "longOffset" });
  zoneFormats.set(timeZone, format);
  const offsetAt = (instant: number) => {
    const match = /GMT(.)(\d+):(\d+):?(\d*)/.exec(format.format(instant));
    if (!match) return 0;
    const seconds = match.slice(2).reduce((sum, part) => sum * 60 + Number(part), 0);
    return seconds * (match[1] === "+" ? 1_000 : -1_000);
  };
  const before = offsetAt(time - DAY_MS);
  const offsets = [before, offsetAt(time + DAY_MS)];
  return new Date(time - (offsets.find((offset) => offsetAt(time - offset) === offset) ?? before));
}
