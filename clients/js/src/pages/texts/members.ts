/** Finds the members in which responses differ. It has no I/O. */

import { leavesOf, parseJson } from "../refetch/bodies.js";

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

/** Other text than JSON is one value. */
function membersOf(body: string): Map<string, unknown> {
  return new Map(leavesOf(parseJson(body) ?? body));
}
