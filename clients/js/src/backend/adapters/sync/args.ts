/** Reads and validates the arguments of a call. */

import { decodeValue } from "../../../store/values.js";
import { Failure } from "./errors.js";
import type { Schema } from "./types.js";

/** The same as for a declared mutation. */
const BODY_BYTES_MAX = 4 << 20;

export async function readBody(request: Request): Promise<string> {
  const decoder = new TextDecoder();
  let text = "";
  let byteCount = 0;
  for await (const chunk of request.body ?? []) {
    byteCount += chunk.length;
    if (byteCount > BODY_BYTES_MAX) {
      throw new Failure("too-large", "the arguments exceed 4 MiB; upload files by another route");
    }
    text += decoder.decode(chunk, { stream: true });
  }
  return text + decoder.decode();
}

export function parseValue(json: string): unknown {
  try {
    return JSON.parse(json, decodeValue);
  } catch {
    const fix = "send JSON, and mount the handler before any middleware that reads the body";
    throw new Failure("bad-request", `cannot parse the arguments; ${fix}`);
  }
}

/** Without a schema, a call has no arguments, whatever the page has sent. */
export async function validate(schema: Schema | undefined, input: unknown): Promise<unknown> {
  if (!schema) return {};
  const result = await schema["~standard"].validate(input);
  if (!result.issues) return result.value;
  const issues = result.issues.map(({ message, path = [] }) => ({
    message,
    path: Array.from(path, (step) => (typeof step === "object" ? step.key : step)),
  }));
  const causes = issues.map(({ message, path }) => [...path.map(String), message].join(": "));
  throw new Failure("bad-request", `invalid arguments: ${causes.join("; ")}`, { body: { issues } });
}
