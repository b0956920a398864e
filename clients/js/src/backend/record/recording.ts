/** What one request has read. It makes no calls. */

import type { Allowance, Write } from "./read-only/allowance.js";
import type { Affected } from "./rollbacks.js";
import { Statements } from "./statements.js";
import { warnOnce } from "./warnings.js";

/** An ID that the server reports as expired, so that the page refetches when Tidings is back. */
export const PLACEHOLDER = "unavailable";
/** In place of an ID, for a request of which only `Tidings-Wrote` is wanted. */
export const WRITES_ONLY = "";

/** A write that is no statement. */
export type Effect = "job" | "mail" | "request" | "worker";

export interface SessionChanges {
  /** The keys whose values the request has replaced, with their old strings. */
  replaced: Record<string, string[]>;
  added: string[];
}

/** The request that the running code works for. */
export interface Scope {
  recording: Recording;
  /** The call of a batch. A statement without one belongs to every part. */
  part?: string;
  /** True within a database driver, whose requests and workers only carry statements. */
  isDriver?: boolean;
}

/** Keeps one refetch from writing. `read-only/guard.ts` describes how. */
export interface Guard {
  /** The recording that reports a stopped write. It may differ from that of the request's scope. */
  readonly recording: Recording;
  readonly allowance: Allowance;
  readonly isExpired: boolean;
  /** Takes the statements that start once the request's own scope is over. */
  readonly lateScope: Scope | undefined;
  /** True once the response must be withheld. */
  readonly isStopped: boolean;
  /** True once a transaction was rolled back that the application takes to be open. */
  hasForcedRollback: boolean;
  /** Once it has expired, it allows everything, and logs the first write that it would not have. */
  allows(writes: Write[]): boolean;
  stop(): void;
  /** Calls `listener` once, at the first stop, or at once if that has happened. */
  onStop(listener: () => void): void;
}

export class Recording {
  readonly id: string;
  readonly isRefetch: boolean;
  /** True if drivers must neither keep statements nor run any of their own. */
  readonly isWritesOnly: boolean;
  readonly statements: Statements;
  /** The route's pattern. Code that knows it better than the handler's wrapper can set it. */
  name: string | undefined;
  /** True once no further statement is wanted. */
  isOver: boolean;
  /** True if the ID is rendered into a page, whose response then needs no header. */
  isInPage = false;
  /** Set once `scriptTag` has rendered the tag, and empty if that has no nonce. */
  tagNonce: string | undefined;
  /** True if the response already has a status that cannot be live. */
  hasFailed: () => boolean = () => false;
  /** True if a response has the ID, but is an error page or a document without the script. */
  isWithdrawn = false;
  /** True if every refusal passes through the recorder, and so gets `Tidings-Recorder`. */
  isOutermost = false;
  /** Returns the digest of the signed-in user, if that is known. */
  findUser: () => string = () => "";
  /** The executions of writes, except routine ones. */
  readonly writes: Affected[] = [];
  /** True once the request has started something whose writes would not be in `writes`. */
  mayHaveHiddenWrites = false;
  hasChangedSession: () => boolean = () => false;
  findSessionChanges: () => SessionChanges = () => ({ replaced: {}, added: [] });
  /** The keys of the session whose tokens the request must not replace. */
  keptSessionKeys: string[] = [];
  /** True once the request has passed work to another thread or process. */
  hasDelegated = false;
  /** True if the application has called `follow`, and so has named what is invisible. */
  hasCalledFollow = false;
  /** How often a cache has hidden statements. */
  cacheHits = 0;
  /** The shortest remaining life of the cached values that the request has used. */
  cacheExpiresS: number | undefined;
  /** Set if the request must not write. */
  guard: Guard | undefined;
  /** Those that the request has caused or attempted. */
  readonly effects = new Set<Effect>();
  /** The `performance.now()` at which the application has produced its whole response. */
  respondedAt: number | undefined;
  readonly #tables = new Set<string>();
  #maxAgeS: number | undefined;

  constructor(id: string, isRefetch = false) {
    this.id = id;
    this.isRefetch = isRefetch;
    this.isOver = id === PLACEHOLDER;
    this.isWritesOnly = id === WRITES_ONLY;
    this.statements = new Statements({ logsWarnings: !this.isWritesOnly });
  }

  /** True once a statement has written, even if it was rolled back. */
  get hasWritten(): boolean {
    return this.writes.length > 0;
  }

  get hasLastingWrite(): boolean {
    return this.writes.some((write) => !write.isRolledBack);
  }

  /** False if that is unknown. */
  get hasCommittedWrite(): boolean {
    return this.writes.some(
      ({ hasSucceeded, isRolledBack, isInDoubt }) => hasSucceeded && !isRolledBack && !isInDoubt,
    );
  }

  /** False if that is unknown. */
  get hasWrittenNothing(): boolean {
    if (this.id === PLACEHOLDER || this.hasDelegated || this.mayHaveHiddenWrites) return false;
    return this.statements.hasSeenAll && !this.hasLastingWrite;
  }

  /** Makes the page refetch after any write to these tables, or at that age. */
  follow(tables: Iterable<string>, maxAgeS?: number): void {
    for (const table of tables) this.#tables.add(table);
    if (maxAgeS !== undefined) this.#maxAgeS = Math.min(maxAgeS, this.#maxAgeS ?? maxAgeS);
  }

  /** Shows a warning in the application's log and in the console. */
  warn(warning: string): void {
    this.statements.addWarning(warning);
    warnOnce(warning);
  }

  /** Returns the body of the `PUT`. */
  async encode(name: string | undefined, durationMs: number): Promise<string> {
    // An empty recording never changes, whereas a missing one would cause a refetch at once.
    const isStopped = this.guard?.isStopped;
    if (this.isWithdrawn && !isStopped) return JSON.stringify({ name, statements: [] });
    if (this.hasDelegated && !this.hasCalledFollow && !isStopped) {
      // Most such work reads no table, so it must not make an idle page poll.
      this.warn(
        "a request used a worker thread or child process, where no statement is recorded; " +
          "pass the tables that it reads to `follow`, or `[]` if there are none",
      );
    }
    const { replaced, added } = this.findSessionChanges();
    const sessionWrites = Object.keys(replaced);
    return this.statements.encode({
      name,
      refetch: this.isRefetch || undefined,
      stopped: isStopped || undefined,
      effects: this.effects.size > 0 ? [...this.effects].sort() : undefined,
      duration_ms: Math.max(1, Math.round(durationMs)),
      tables: this.#tables.size > 0 ? [...this.#tables].sort() : undefined,
      max_age_s: this.#maxAgeS,
      session_writes: sessionWrites.length > 0 ? sessionWrites : undefined,
      session_additions: added.length > 0 ? added : undefined,
      cache_hits: this.cacheHits || undefined,
      cache_expires_s: this.cacheExpiresS,
    });
  }
}
