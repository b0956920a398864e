/** The producer of a finite stream. */

import { TidingsError } from "../../connection/errors.js";
import { fieldsOf } from "../../connection/frames.js";

/** Reporting a failure delays the caller's error, and the idle time has the same effect later. */
const FAIL_RETRY_TIME_MS = 2_000;

export interface HoldMessage {
  /** A string, or any other JSON value. */
  data: unknown;
  event?: string | undefined;
  /** A message that repeats a recent `id` is not delivered again. */
  id?: string | undefined;
}

/** A repeated message has no ID or receivers. */
export interface HoldPublished {
  id?: string;
  receivers?: number;
  repeated?: boolean;
}

/** Publishes a batch once as the stream's producer. By default it retries for the idle time. */
type Post = (batch: readonly object[], retryTimeMs?: number) => Promise<HoldPublished[]>;

/**
 * Publishes in the order of its calls, even if they are not awaited. Once a call has failed, all
 * later ones fail with its error, so a stream that lacks a message is never closed as complete.
 */
export class StreamWriter {
  /** True once the writer has found the stream closed by someone else. */
  cancelled = false;
  /** The number of readers at the latest publication. */
  receivers: number;
  readonly #post: Post;
  #latest = Promise.resolve();

  private constructor(post: Post, receivers: number) {
    this.#post = post;
    this.receivers = receivers;
  }

  /** Claims the stream, runs `produce`, and ends the stream. */
  static async run(
    post: Post,
    receivers: number,
    produce: (stream: StreamWriter) => unknown,
  ): Promise<{ cancelled: boolean }> {
    const writer = new StreamWriter(post, receivers);
    try {
      await writer.keepAlive();
      await produce(writer);
      await writer.#enqueue([{ close: true }]);
    } catch (error) {
      if (writer.cancelled && fieldsOf(error).code === "stream-cancelled")
        return { cancelled: true };
      await writer.#latest.catch(() => {});
      // The server rejects this if another producer has the stream.
      await post([{ fail: true }], FAIL_RETRY_TIME_MS).catch(() => {});
      throw error;
    }
    return { cancelled: false };
  }

  /** Publishes a string or another JSON value. Rejects with `stream-cancelled` after a close. */
  publish(data: unknown, options: { event?: string | undefined } = {}): Promise<void> {
    return this.#enqueue([{ data, event: options.event }]);
  }

  /** Publishes all messages or none. */
  publishBatch(messages: readonly HoldMessage[]): Promise<void> {
    return this.#enqueue([...messages]);
  }

  /** Restarts the idle time, and detects a cancellation. */
  keepAlive(): Promise<void> {
    return this.#enqueue([]);
  }

  #enqueue(batch: readonly object[]): Promise<void> {
    this.#latest = this.#latest.then(() => this.#send(batch));
    // `run` reports the failure of a call that was not awaited.
    this.#latest.catch(() => {});
    return this.#latest;
  }

  async #send(batch: readonly object[]): Promise<void> {
    try {
      for (const result of await this.#post(batch)) {
        this.receivers = result.receivers ?? this.receivers;
      }
    } catch (error) {
      const { code, cause } = fieldsOf(error);
      if (code !== "stream-closed" || fieldsOf(cause).state !== "closed") throw error;
      this.cancelled = true;
      throw new TidingsError("stream-cancelled", "the stream was closed", { cause: error });
    }
  }
}
