/** Explains a failed write to its user. */

const REASONS = {
  "mutation-rejected": "it is invalid, or the task was deleted meanwhile",
  "not-permitted": "you do not have permission",
  "write-expired": "it has waited too long",
};

export function reasonOf(error) {
  const message = error.body?.message;
  return typeof message === "string" ? message : (REASONS[error.code] ?? "something went wrong");
}
