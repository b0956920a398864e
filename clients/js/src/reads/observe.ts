/**
 * Asks for the recording of one read, and decides what becomes of its response.
 *
 * | the read | fails with | then |
 * |---|---|---|
 * | is part of a refresh | a network error or 5xx | it is repeated unseen, until the URL changes |
 * | is part of a refresh | a fault in a 200 | the same three times; then it is shown and polled |
 * | is the page's own | either | the page sees it, and it is polled if it has worked before |
 * | has failed from the start | either | the page sees it |
 */

import { GRAPHQL_MUTATION } from "../refetch/graphql.js";
import { headersFor } from "../refetch/headers.js";
import { noteActivity } from "../refetch/quiet.js";
import {
  backOff,
  hasGraphQLErrors,
  isTemporary,
  sleep,
  warnNotLive,
  whyUnrecorded,
} from "../refetch/verdict.js";
import type { Connection } from "./connection.js";
import type { Read } from "./followed.js";
import { FAULTY_BODY_RETRIES, FOLLOW_UP_MS } from "./limits.js";
import type { PageRequest } from "./options.js";
import type { Observation } from "./requests.js";

/** Returns undefined unless it is a read. `body` stands for one that is not text. */
export function observeRead(
  connection: Connection,
  request: PageRequest,
  body: string,
): Observation | undefined {
  const { options, reads, held, keys, signal } = connection;
  const { method, url } = request;
  const isGet = method === "GET";
  const isOwn = new URL(url).origin === location.origin;
  const isRead = options.isRead ? options.isRead(request) === true : isGet && isOwn;
  if (!isRead || GRAPHQL_MUTATION.test(body)) {
    if (keys && isOwn && !isGet) {
      keys.push(url);
      warnNotLive(method, url, "if it is a read, add it to isRead");
    }
    return undefined;
  }

  const key = options.key?.(request);
  const target = `${[key, method, url, body]}`;
  const headers = `${[...request.headers]}`;
  const previous = [...reads].filter((read) => read.target === target).pop();
  // Only the application's recorder can confirm that a POST is a read.
  const isRepeatable = isGet || previous?.id;
  const isRefetch = keys && isRepeatable;
  // Earlier recorders ignore a POST unless it has `Tidings-Record: 1`.
  const added = headersFor(isRefetch, isGet ? previous?.id : undefined);
  const { href } = location;
  let failures = 0;
  if (keys) keys.push(key);
  else connection.hasRead = true;

  /** Of several requests for one target, only the latest keeps trying. */
  const hold = async () => {
    held.set(target, request);
    do await backOff(failures++);
    while ((held.get(target) ?? request) !== request);
  };
  const observation: Observation = {
    headers: added,
    end(status, header, text, isLast) {
      // Our headers make a request fail if it is redirected to another origin.
      const wasUnmarked = !observation.headers;
      const triesUnmarked = !status && !isLast && !wasUnmarked && isRepeatable;
      observation.headers = triesUnmarked ? undefined : added;
      if (triesUnmarked) return sleep(0);

      noteActivity(request, FOLLOW_UP_MS);
      const id = header("Tidings-Recording");
      const isUnrecorded = status === 200 && !id;
      // An outage can end between the two attempts. If that repeats, it is a redirect.
      const isInDoubt = wasUnmarked && !previous?.isMoved;
      const hasFailed =
        isTemporary(status) ||
        (isUnrecorded && (wasUnmarked ? isInDoubt : previous?.id || previous?.fault)) ||
        (id && (options.isFailure ?? hasGraphQLErrors)(text));
      const mayRecover = isTemporary(status)
        ? previous?.fault !== "old"
        : id && !previous?.fault && failures < FAULTY_BODY_RETRIES;
      const isAwaited = isRefetch && !isLast && href === location.href && !signal.aborted;
      if (hasFailed && mayRecover && isAwaited) return hold();

      if (held.get(target) === request) held.delete(target);
      if (isUnrecorded && !isInDoubt) {
        warnNotLive(method, url, whyUnrecorded(header("Tidings-Skipped")));
      }
      const newFault = wasUnmarked || keys || previous ? "new" : "old";
      const fault = hasFailed ? (previous?.fault ?? newFault) : undefined;
      // A refresh that was overtaken while it was held can now store its other, older responses.
      const isOvertaken = failures && !reads.has(previous as Read);
      const reason = fault === "new" || isOvertaken ? "expired" : undefined;
      // After a 304, the application keeps what an earlier response said.
      if (status !== 304 && !signal.aborted) {
        const isMoved = isUnrecorded && wasUnmarked;
        connection.follow({ target, headers, key, id, fault, isMoved }, reason);
      }
      return undefined;
    },
  };
  return observation;
}
