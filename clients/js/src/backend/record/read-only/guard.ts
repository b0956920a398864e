/**
 * Keeps one refetch from writing. A view marks messages as read, and is not allowed to:
 *
 *     SELECT, BEGIN   run as usual
 *     UPDATE          `allows` is false, so the driver's hook raises the error of `stop.ts` instead
 *                     if the view does not roll back, `connections.ts` does
 *                     if nothing catches the error, `uncaught.ts` keeps the process running
 *     the response    is replaced by `handlers/refusal.ts`, and the recording has `stopped`
 *     5 s later       the guard expires
 */

import { type Guard, PLACEHOLDER, Recording, type Scope, WRITES_ONLY } from "../recording.js";
import { warnOnce } from "../warnings.js";
import type { Allowance, Write } from "./allowance.js";

/**
 * A timer or a connection that a refetch starts keeps its context for ever, and can go on to write
 * for other requests. This bounds the time in which those writes are lost.
 */
const AFTER_RESPONSE_MS = 5000;
/** For a response that never ends. A page has given up on its refetch long before. */
const LIFE_MAX_MS = 120_000;
const STOPPED_MESSAGE = "Tidings has stopped a write of a refetch";

export class RefetchGuard implements Guard {
  readonly recording: Recording;
  lateScope: Scope | undefined;
  isStopped = false;
  hasForcedRollback = false;
  readonly allowance: Allowance;
  readonly #startedAt = performance.now();
  readonly #listeners: (() => void)[] = [];

  constructor(recording: Recording, allowance: Allowance) {
    this.recording = recording;
    this.allowance = allowance;
    const late = new Recording(WRITES_ONLY);
    // Only drivers see it, also in the callbacks that they run within it.
    late.isOver = true;
    late.guard = this;
    this.lateScope = { recording: late };
  }

  get isExpired(): boolean {
    const afterResponse = (this.recording.respondedAt ?? Infinity) + AFTER_RESPONSE_MS;
    return performance.now() > Math.min(afterResponse, this.#startedAt + LIFE_MAX_MS);
  }

  allows(writes: Write[]): boolean {
    // The rest of that transaction would be committed without its beginning.
    if (writes.every((write) => !this.hasForcedRollback && this.allowance.allows(write)))
      return true;
    if (!this.isExpired) return false;
    this.lateScope = undefined;
    warnOnce(
      `code that a refetch of ${this.#name} has started wrote too long after it to be stopped; ` +
        "if that write belongs to the request, skip it if `isRefetch()`",
    );
    return true;
  }

  stop(): void {
    this.isStopped = true;
    if (this.recording.isOver && this.recording.id !== PLACEHOLDER) {
      warnOnce(
        `a write was stopped after the recording of a refetch of ${this.#name} was sent, so the ` +
          "console does not show it; make it before the response ends, or skip it if `isRefetch()`",
      );
    }
    for (const listener of this.#listeners.splice(0)) listener();
  }

  onStop(listener: () => void): void {
    if (this.isStopped) listener();
    else this.#listeners.push(listener);
  }

  get #name(): string {
    return this.recording.name ?? "a route";
  }
}

export class WriteStopped extends Error {
  /** Next.js does not report an error with this name, and libraries do not retry after one. */
  override name = "AbortError";

  constructor() {
    super(`${STOPPED_MESSAGE}; list it in \`recordings.allow_writes\`, or skip it in a refetch`);
  }
}

/** Also true for a text or an ORM's error that quotes ours, or has it as a cause. */
export function isWriteStopped(error: unknown): boolean {
  const seen = new Set<unknown>();
  for (let link = error; link && !seen.has(link); link = Object(link).cause) {
    const text = typeof link === "string" ? link : Object(link).message;
    if (typeof text === "string" && text.includes(STOPPED_MESSAGE)) return true;
    seen.add(link);
  }
  return false;
}
