/** Sends `Tidings-Wrote`, by which a page distinguishes a save from a preview or a validation error. */

import { watchBlindSpots } from "../blind-spots.js";
import type { Scope } from "../context.js";
import { Recording, WRITES_ONLY } from "../recording.js";
import {
  extend,
  hasWritingMethod,
  header,
  type RequestHead,
  type ResponseHeaders,
  WROTE_HEADER,
} from "./headers.js";
import { isSuccess } from "./visit.js";

/**
 * Frameworks send these without a length, but after the action has run. The last two are those of
 * Next.js and React Router.
 */
const RESULT_TYPE = /^(?:application\/(?:[\w.-]+\+)?json|text\/(?:html|x-component|x-script))$/i;

/** Returns the scope of a request that is not recorded. */
export function writesOnlyScope(): Scope {
  watchBlindSpots();
  return { recording: new Recording(WRITES_ONLY) };
}

export interface ResponseHead {
  status: number;
  headers: ResponseHeaders;
  /** True if the handler is known to have produced the whole body. */
  isEnded: boolean;
}

export function reportWrites(recording: Recording, request: RequestHead, head: ResponseHead): void {
  const { status, headers } = head;
  if (!hasWritingMethod(request) || !isSuccess(status)) return;
  const reported = headers.get(WROTE_HEADER);
  // A proxied response reports only on its origin.
  if (reported === "0" && recording.hasLastingWrite) headers.delete(WROTE_HEADER);
  if (recording.hasCommittedWrite) headers.set(WROTE_HEADER, "1");
  else if (reported || !recording.hasWrittenNothing || !followsWork(request, head)) return;
  else headers.set(WROTE_HEADER, "0");
  extend(headers, "Access-Control-Expose-Headers", WROTE_HEADER);
}

function followsWork(request: RequestHead, { status, headers, isEnded }: ResponseHead): boolean {
  if (isEnded || status === 204 || headers.get("Content-Length")) return true;
  // tRPC labels its streams as JSON.
  if (headers.get("Transfer-Encoding") || header(request, "trpc-accept")) return false;
  const [type = ""] = (headers.get("Content-Type") ?? "").split(";");
  return RESULT_TYPE.test(type.trim());
}
