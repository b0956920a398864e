/** A page has no `Prisma.Decimal`, so it gets the number's text, without trailing zeros. */

import type { Decoder } from "../../store/live/decoder.js";
import { isPlain } from "../../store/rows.js";
import type { Connection } from "./connection.js";

interface Decimal {
  toFixed(): string;
  isInteger(): boolean;
}

/** A row as the page has it. */
export type WithoutDecimals<R> = R extends Decimal
  ? string
  : R extends Date | Uint8Array
    ? R
    : R extends object
      ? { [Name in keyof R]: WithoutDecimals<R[Name]> }
      : R;

/** It turns `"1.50"` into `"1.5"`, `"20.00"` into `"20"`, and SQLite's `1.5` into `"1.5"`. */
export const DECIMAL: Decoder = { replace: ["\\.0+$|(\\.\\d*[1-9])0+$", "$1"] };

export function isDecimal(value: unknown): value is Decimal {
  return Object.prototype.toString.call(value) === "[object Decimal]";
}

/** Converts Prisma's result. Postgres never prints an exponent, whereas SQLite has numbers. */
export function withoutDecimals(value: unknown, dialect: Connection["dialect"]): unknown {
  if (isDecimal(value)) return dialect === "sqlite" ? String(value) : value.toFixed();
  if (Array.isArray(value)) return value.map((item) => withoutDecimals(item, dialect));
  if (!isPlain(value)) return value;
  const members = Object.entries(value).map(([name, item]) => [
    name,
    withoutDecimals(item, dialect),
  ]);
  return Object.fromEntries(members);
}
