/** Names the user of a write that a cookie authenticates. The server refuses any other caller. */

/** The name of a caller who is not signed in. */
export const ANONYMOUS = "anonymous";

/** `names` are those that `hello` and `whoami` report. Without any, there is no header. */
export function expectedUserHeader(names: readonly string[]): Record<string, string> {
  return names.length > 0 ? { "Tidings-User": names.map(encodeURIComponent).join(", ") } : {};
}
