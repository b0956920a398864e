/**
 * Finds the writes that a request has rolled back on one connection, whose rows must not count.
 *
 *     BEGIN, write 1, SAVEPOINT a, write 2, ROLLBACK TO a, write 3, COMMIT      1 and 3 count
 *
 * A rollback that is not seen leaves a count too high, which can delay another writer's change.
 */

/** One execution of a write. */
export interface Affected {
  rows: number;
  /** The driver can report `rows` after the rollback was sent. */
  isRolledBack?: boolean;
  /** True once it is known to have succeeded, on a connection whose rollbacks are seen. */
  hasSucceeded?: boolean;
  /** True while its transaction is open, and for good if it is unknown how that has ended. */
  isInDoubt?: boolean;
}

const NAME = String.raw`\s+(?:savepoint\s+)?(.+)`;
const SAVEPOINT = new RegExp(`^savepoint${NAME}`, "is");
const RELEASE = new RegExp(`^release${NAME}`, "is");
const ROLLBACK_TO = new RegExp(String.raw`^rollback\s+(?:\w+\s+)?to${NAME}`, "is");

export class WriteLog {
  readonly #writes: Affected[] = [];
  /** The open transaction, and then its savepoints. */
  #levels: { name?: string; rollBack: () => void }[] = [];
  /** The writes that a commit would keep. */
  #uncommitted: Affected[] = [];

  add(write: Affected): void {
    this.#writes.push(write);
    write.isInDoubt = this.#levels.length > 0;
    if (write.isInDoubt) this.#uncommitted.push(write);
  }

  /** Takes an error, after which a commit can be a rollback. */
  noteFailure(): void {
    this.#uncommitted = [];
  }

  /** Returns a function that rolls back every write that is added from now on. */
  mark(): () => void {
    const start = this.#writes.length;
    return () => {
      for (const write of this.#writes.slice(start)) write.isRolledBack = true;
    };
  }

  /**
   * Takes each statement such as `BEGIN`, from its first keyword. Returns the writes that it
   * commits, which stay in doubt until they are passed to `confirmCommit`.
   */
  note(sql: string): Affected[] {
    const name = nameIn(sql, SAVEPOINT);
    if (name) {
      this.#levels.push({ name, rollBack: this.mark() });
    } else if (/^(?:begin|start)\b/i.test(sql)) {
      this.#levels = [{ rollBack: this.mark() }];
    } else if (RELEASE.test(sql)) {
      this.#levels.splice(this.#depthOf(nameIn(sql, RELEASE)));
    } else if (ROLLBACK_TO.test(sql)) {
      const depth = this.#depthOf(nameIn(sql, ROLLBACK_TO));
      this.#levels[depth]?.rollBack();
      this.#levels.splice(depth + 1);
    } else if (/^(?:abort|commit|end|rollback)\b/i.test(sql)) {
      if (/^(?:abort|rollback)/i.test(sql)) this.#rollBack();
      this.#levels = [];
    }
    if (this.#levels.length > 0) return [];
    return this.#uncommitted.splice(0).filter((write) => !write.isRolledBack);
  }

  /** Without a known transaction, it follows a failed commit, or `autocommit` is off. */
  #rollBack(): void {
    if (this.#levels[0]) this.#levels[0].rollBack();
    else for (const write of this.#writes) write.isInDoubt = true;
  }

  /** An unknown savepoint is beyond all levels. */
  #depthOf(name: string | undefined): number {
    const depth = this.#levels.findLastIndex((level) => level.name === name);
    return depth < 0 ? this.#levels.length : depth;
  }
}

/** Call once the commit has succeeded. It can fail, as on a deferred constraint. */
export function confirmCommit(writes: Affected[] = []): void {
  for (const write of writes) write.isInDoubt = false;
}

function nameIn(sql: string, pattern: RegExp): string | undefined {
  return pattern.exec(sql)?.[1]?.replace(/["'`]/g, "").trim().toLowerCase();
}
