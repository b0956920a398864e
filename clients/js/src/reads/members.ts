/** Finds the members in which responses differ. It has no I/O. */

import { parseJson } from "../refetch/texts.js";

/**
 * True if `after` differs from `before` in a member that `again`, a repetition of `after`, has
 * too. So the time of a response, or the ID of a request, is no change.
 */
export function hasLastingChange(before: string, after: string, again = after): boolean {
  const first = membersOf(before);
  const second = membersOf(after);
  const third = membersOf(again);
  return [...first.keys(), ...second.keys()].some(
    (path) => first.get(path) !== second.get(path) && second.get(path) === third.get(path),
  );
}

/** The values without members of their own, by their path. Other text than JSON is one value. */
function membersOf(body: string): Map<string, unknown> {
  const members = new Map<string, unknown>();
  const visit = (value: unknown, path: string) => {
    if (!value || typeof value !== "object") members.set(path, value);
    else for (const [name, member] of Object.entries(value)) visit(member, `${path}.${name}`);
  };
  visit(parseJson(body) ?? body, "");
  return members;
}
