/** Random identifiers. */

/** Returns 128 random bits. Unlike `randomUUID`, this also works over plain HTTP. */
export function randomId(): string {
  return crypto.getRandomValues(new Uint32Array(4)).join("-");
}
