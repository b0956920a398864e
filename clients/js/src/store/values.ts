/**
 * Lets JSON carry dates, bigints and bytes. Each becomes a string that starts with U+0000:
 *
 *     new Date(0)          "\0D0"
 *     7n                   "\0I7"
 *     Uint8Array.of(255)   "\0B/w=="
 *     "\0 is rare"         "\0S\0 is rare"
 */

/** A replacer for `JSON.stringify`. */
export function encodeValue(this: Record<string, unknown>, key: string, json: unknown): unknown {
  // `json` is what `toJSON` has made of it.
  const value = this[key];
  if (value instanceof Date) return `\0D${+value}`;
  if (typeof value === "bigint") return `\0I${value}`;
  if (value instanceof Uint8Array) {
    return `\0B${btoa(Array.from(value, (byte) => String.fromCharCode(byte)).join(""))}`;
  }
  return typeof json === "string" && json[0] === "\0" ? `\0S${json}` : json;
}

/** A reviver for `JSON.parse`. */
export function decodeValue(_key: string, json: unknown): unknown {
  if (typeof json !== "string" || json[0] !== "\0") return json;
  const text = json.slice(2);
  if (json[1] === "D") return new Date(+text);
  if (json[1] === "I") return BigInt(text);
  if (json[1] === "B") return Uint8Array.from(atob(text), (character) => character.charCodeAt(0));
  return json[1] === "S" ? text : json;
}
