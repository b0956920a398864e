/** Explains a failed write to its user. */

import type { TidingsError } from "@tidings/client";

const REASONS: Record<string, string> = {
  "mutation-rejected": "it is invalid, or the task was deleted meanwhile",
  "not-permitted": "you do not have permission",
  "write-expired": "it has waited too long",
};

export function reasonOf(error: TidingsError | undefined): string {
  const body = error?.body as { message?: unknown } | undefined;
  if (typeof body?.message === "string") return body.message;
  return (error && REASONS[error.code]) ?? "something went wrong";
}
