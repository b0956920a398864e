/**
 * Feeds a read model. The watch is opened first and only wakes the projection. Entries always come
 * from reading the log after the checkpoint, so catching up and following cannot overlap or leave
 * a hole.
 */

import { isCovered } from "../cursor.js";
import { TidingsError } from "../errors.js";
import { isTransient } from "./error.js";
import type { LogHttp } from "./http.js";
import type { AnyEvent, LogEntry, LogPage, Omitted, Position, ReadLogOptions } from "./types.js";
import { checkLength, type EventWatch, type EventWatchOptions, parsePosition } from "./watch.js";

export interface ProjectOptions {
  /** The checkpoint of the last step that was applied. The default is the beginning of the log. */
  checkpoint?: Position | null | undefined;
  /** The most entries in a step, 1,000 by default. An atomic append can exceed it. */
  limit?: number | undefined;
  /** Ends the iteration without an error. */
  signal?: AbortSignal | undefined;
  /** Reports a transient failure. The projection retries, and misses nothing. */
  onInterrupted?: ((error: TidingsError) => void) | undefined;
  /**
   * Continues past `omitted` versions, with a warning if this is true. If it is unset, they end the
   * projection with `events-omitted`.
   */
  warnOmitted?: boolean | undefined;
}

/** Changes to apply together. */
export interface Step<E = AnyEvent> {
  /** Changes of one shard, in commit order. An atomic append is never split. */
  entries: LogEntry<E>[];
  /** Versions that were trimmed or deleted before the projection could read them. */
  omitted: Omitted[];
  /**
   * The checkpoint that the step starts from, which is empty at the beginning of the log. Apply the
   * step only if that is the stored one, so that two workers cannot both apply it.
   */
  previous: Position;
  /** The position after the step. Store it in the same transaction as the step's effects. */
  checkpoint: Position;
  /** True if no further change is known. A step can have only this, or a newer checkpoint. */
  isCaughtUp: boolean;
}

/** The calls of `EventLog` that a projection makes. */
interface LogReader<E> {
  readLog(scope: string, options: ReadLogOptions): Promise<LogPage<E>>;
  watch(scope: string, options: EventWatchOptions): Promise<EventWatch>;
}

export async function* project<E extends AnyEvent>(
  log: LogReader<E>,
  http: LogHttp,
  scope: string,
  options: ProjectOptions,
): AsyncGenerator<Step<E>, void> {
  const { checkpoint, limit, signal = new AbortController().signal, onInterrupted } = options;

  const { owner } = http;
  const user = owner.current;

  async function read(scope: string, since: string | undefined): Promise<LogPage<E>> {
    for (let failures = 0; ; failures++) {
      owner.check(user);
      try {
        return await log.readLog(scope, { since, limit, signal });
      } catch (error) {
        if (signal.aborted || !isTransient(error)) throw error;
        onInterrupted?.(error);
        await http.backOff(failures, error, signal);
      }
    }
  }

  const stored = parsePosition(checkpoint);
  const ops = scope.includes(";op=") ? "" : ";op=write,trim,delete";
  let watch: EventWatch | undefined;
  try {
    watch = await log.watch(scope + ops, { signal });
    checkLength(stored, watch.scopes.length);
    const { scopes } = watch;
    const cursors = scopes.map((_, shard) => stored[shard]);
    let hasCaughtUp = false;
    // The checkpoint of the last step. `cursors` also move past pages that make no step.
    let previous = checkpoint ?? "";

    /** Reads these shards to their heads, a page from each in turn. */
    async function* catchUp(shards: number[]): AsyncGenerator<Step<E>, void> {
      let behind = shards;
      while (behind.length > 0) {
        const shard = behind.shift() as number;
        const { entries, omitted, cursor, next } = await read(
          scopes[shard] as string,
          cursors[shard],
        );
        cursors[shard] = cursor;
        // The watch is not read meanwhile, so the other shards get their turn regardless.
        if (next !== undefined) behind = scopes.map((_, at) => (shard + 1 + at) % scopes.length);
        const isCaughtUp = behind.length === 0;
        // A checkpoint that stood still while other scopes change would expire.
        const hasProgress = !hasCaughtUp || cursors.join(",") !== previous;
        if (entries.length > 0 || omitted.length > 0 || (isCaughtUp && hasProgress)) {
          if (omitted[0]) reportOmitted(omitted[0], options.warnOmitted);
          const step = { entries, omitted, previous, checkpoint: cursors.join(","), isCaughtUp };
          previous = step.checkpoint;
          hasCaughtUp = isCaughtUp;
          yield step;
        }
      }
    }

    yield* catchUp([...scopes.keys()]);
    for await (const notice of watch) {
      if (notice.kind === "interrupted") {
        onInterrupted?.(notice.error);
        continue;
      }
      // After a gap or in a new epoch, the read fails if the checkpoint is no longer valid.
      const cursor = cursors[notice.shard];
      const isRead = notice.kind !== "gap" && cursor && isCovered(notice.cursor, cursor);
      if (!isRead) yield* catchUp([notice.shard]);
    }
  } catch (error) {
    if (!signal.aborted) throw error;
  } finally {
    watch?.close();
  }
}

function reportOmitted(first: Omitted, warnOmitted: boolean | undefined): void {
  if (warnOmitted === false) return;
  const missed = first.expired ? "expired changes" : `versions ${first.from} to ${first.to}`;
  const message =
    `a projection missed events that were trimmed or deleted, such as ${missed} of ` +
    `${first.name}; handle \`step.omitted\`, and pass \`warnOmitted: false\``;
  if (!warnOmitted) throw new TidingsError("events-omitted", message);
  console.warn(`Tidings: ${message}`);
}
