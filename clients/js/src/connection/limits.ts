/** Numbers that come from an application or a server, checked before they are used. */

import { badRequest } from "./errors.js";

/** Returns an option that counts something, or refuses it by its name. */
export function checked(name: string, value: number, least = 0): number {
  if (Number.isFinite(value) && value >= least) return Math.round(value);
  throw badRequest(`${name} must be a number >= ${least}, got ${value}`);
}

/** Returns an option as JSON text, undefined if it is absent, or refuses it by its name. */
export function jsonOf(
  name: string,
  value: unknown,
  replacer?: (key: string, value: unknown) => unknown,
): string | undefined {
  try {
    return JSON.stringify(value, replacer);
  } catch (cause) {
    throw badRequest(`${name} must be JSON-serialisable`, { cause });
  }
}
