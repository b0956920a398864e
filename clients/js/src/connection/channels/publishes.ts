/**
 * Events on their way to the server, each until its answer.
 *
 * An event waits for a live connection, is sent once, and is answered, refused, or lost with its
 * connection; it is never sent twice, because a second time would be a second event. It is sent
 * only as the user who made it.
 *
 * On a transport that can reorder requests, an event is sent only after the previous one has been
 * answered or has timed out. The queue is here, so that an expired event is never sent.
 */

import type { Cursor } from "../cursor.js";
import { badRequest, queueFull, TidingsError } from "../errors.js";
import { type ClientFrame, type ErrorFrame, known } from "../frames.js";
import { jsonOf } from "../limits.js";
import type { User } from "../owner.js";
import { errorOf } from "../subscription.js";
import type { Transport } from "../transports/transport.js";

/** How long an event waits for a connection and its answer together. */
const ANSWER_LIMIT_MS = 10_000;
/** Events without an answer; one more is refused. */
const PUBLISHES_MAX = 1_000;
/** The server ends a connection for a longer frame. */
const FRAME_BYTES_MAX = 256 * 1024;
/** The server's rule for the header `Idempotency-Key`. */
const IDEMPOTENCY_KEY = /^[!-~]{1,255}$/;

/** What the server says of an event it has taken; with history, where it stands there. */
export interface Published {
  cursor?: Cursor;
}

/** How to publish an event. */
export interface PublishOptions {
  /** False withholds the event from this client's own subscription. */
  echo?: boolean | undefined;
  /** Makes it safe to publish the event again, with the same key, within five minutes. */
  idempotencyKey?: string | undefined;
}

interface Publish {
  readonly frame: ClientFrame & { t: "publish" };
  readonly user: User;
  readonly dueAt: number;
  readonly resolve: (published: Published) => void;
  readonly reject: (error: TidingsError) => void;
  isSent: boolean;
}

/** See the module. */
export class Publishes {
  readonly #pending = new Map<string, Publish>();

  get isEmpty(): boolean {
    return this.#pending.size === 0;
  }

  /** Queues an event for `flush`. */
  add(frame: ClientFrame & { t: "publish" }, user: User, now: number): Promise<Published> {
    return new Promise((resolve, reject) => {
      const key = frame.idempotency_key;
      if (key !== undefined && !(typeof key === "string" && IDEMPOTENCY_KEY.test(key))) {
        throw badRequest("idempotencyKey must be 1 to 255 printable ASCII characters, no spaces");
      }
      if (this.#pending.size >= PUBLISHES_MAX) {
        throw queueFull("publish queue", PUBLISHES_MAX, "events", { retry: true });
      }
      const bytes = new TextEncoder().encode(jsonOf("event data", frame)).length;
      if (bytes > FRAME_BYTES_MAX) {
        throw badRequest(`event is ${bytes} bytes as JSON; the frame limit is ${FRAME_BYTES_MAX}`);
      }
      const dueAt = now + ANSWER_LIMIT_MS;
      this.#pending.set(frame.id, { frame, user, dueAt, resolve, reject, isSent: false });
    });
  }

  handleLost(): void {
    for (const publish of this.#pending.values()) {
      const message = "connection lost before the response; the event may have been published";
      if (publish.isSent) this.#reject(publish, "connection-lost", message);
    }
  }

  handleAck(id: string, cursor: Cursor | undefined): void {
    this.#take(id)?.resolve(known({ cursor }));
  }

  /** False if the error is about no event of ours. */
  handleError(frame: ErrorFrame): boolean {
    const publish = this.#take(frame.id ?? "");
    publish?.reject(errorOf(frame, `channel:${publish.frame.channel}`));
    return !!publish;
  }

  handleTime(now: number): void {
    const message = `publish timed out after ${ANSWER_LIMIT_MS} ms`;
    for (const publish of this.#pending.values()) {
      if (now >= publish.dueAt) this.#reject(publish, "timeout", message);
    }
  }

  /** When `handleTime` has something to do; infinite if never. Older events are due first. */
  nextAt(): number {
    const [oldest] = this.#pending.values();
    return oldest?.dueAt ?? Infinity;
  }

  /** Everything is over. */
  rejectAll(error: TidingsError): void {
    for (const publish of this.#pending.values()) publish.reject(error);
    this.#pending.clear();
  }

  /** Sends the events of `sender`, whose credential `transport` has. Rejects a former user's. */
  flush(transport: Transport | undefined, sender: User | undefined): void {
    let isBlocked = false;
    for (const publish of this.#pending.values()) {
      const { frame, user, isSent } = publish;
      if (!isSent && user.signal.aborted) this.#take(frame.id)?.reject(user.signal.reason);
      else if (!isSent && user === sender && transport && !isBlocked) {
        publish.isSent = true;
        transport.send(frame);
      }
      isBlocked ||= publish.isSent && !!transport?.mayReorder;
    }
  }

  #reject(publish: Publish, code: "connection-lost" | "timeout", message: string): void {
    const scope = `channel:${publish.frame.channel}`;
    const retry = !publish.isSent || !!publish.frame.idempotency_key;
    // A caller that repeats the event after `connection-lost` would send it as the next user.
    const error = publish.user.signal.reason ?? new TidingsError(code, message, { retry, scope });
    this.#take(publish.frame.id)?.reject(error);
  }

  #take(id: string): Publish | undefined {
    const publish = this.#pending.get(id);
    this.#pending.delete(id);
    return publish;
  }
}
