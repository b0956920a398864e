/** One connection of a watch to all its shards, with a bounded queue. It does not reconnect. */

import { type Cursor, parse as parseCursor } from "../core/cursor.js";
import { TidingsError } from "../core/errors.js";
import type { TransportKind } from "../transports/transport.js";
import { camelCase, type Fields } from "./codec.js";
import { connectionLost } from "./error.js";
import type { LogHttp } from "./http.js";
import { readSocket, readStreams, type ShardRequest } from "./transport.js";
import type { LogChange, LogGap, LogProgress } from "./types.js";

type ShardNotice = LogChange | LogGap | LogProgress;

export class LogConnection {
  /** Where each shard starts: at its `since`, or else where it was acknowledged. */
  readonly start: (Cursor | undefined)[];
  /** Why the connection ended, unless it was closed or its queue filled up. */
  error: TidingsError | undefined;
  readonly #requests: ShardRequest[];
  readonly #queueLengthMax: number;
  readonly #received: (Cursor | undefined)[];
  readonly #unacknowledged: Set<number>;
  readonly #controller = new AbortController();
  readonly #queue: ShardNotice[] = [];
  #onOpened = () => {};
  #wake = () => {};

  constructor(requests: ShardRequest[], queueLengthMax: number) {
    this.#requests = requests;
    this.#queueLengthMax = queueLengthMax;
    this.start = requests.map(({ since }) => since);
    this.#received = [...this.start];
    this.#unacknowledged = new Set(requests.keys());
  }

  /** Resolves once every shard is acknowledged. A failure of any shard closes all of them. */
  open(http: LogHttp, kind: TransportKind, token: string | undefined): Promise<void> {
    const { signal } = this.#controller;
    const opened = new Promise<void>((resolve, reject) => {
      this.#onOpened = resolve;
      signal.addEventListener("abort", () => reject(this.error ?? signal.reason));
    });
    const receiver = { signal, opened, receive: this.#receive.bind(this) };
    const reading =
      kind === "socket" && http.Socket
        ? readSocket(http, http.Socket, token, this.#requests, receiver)
        : readStreams(http, token, this.#requests, receiver);
    reading.catch((cause) => {
      if (signal.aborted) return;
      const message = `no response from ${http.endpoint.base.origin}; check that the server is running`;
      this.error = cause instanceof TidingsError ? cause : connectionLost(message, cause);
      this.close();
    });
    return opened;
  }

  /** Yields what was received, until the connection has ended and its queue is empty. */
  async *notices(): AsyncGenerator<ShardNotice, void> {
    for (;;) {
      const notice = this.#queue.shift();
      if (notice) yield notice;
      else if (this.#controller.signal.aborted) return;
      else {
        await new Promise<void>((resolve) => {
          this.#wake = resolve;
        });
      }
    }
  }

  close(): void {
    this.#controller.abort();
    this.#wake();
  }

  #receive(shard: number, { scope, ...message }: Fields): void {
    const cursor = parseCursor(message.cursor);
    if (!cursor) throw new TidingsError("bad-answer", "the server sent a message without a cursor");
    const previous = this.#received[shard];
    this.#received[shard] = cursor;
    if (message.op === "gap") {
      this.#queue.push({ kind: "gap", shard, cursor, reason: String(message.reason) });
    } else if ("name" in message) {
      this.#queue.push({ ...camelCase(message), kind: "change", shard } as LogChange);
    } else if (previous === undefined) {
      this.start[shard] = cursor;
    } else if (cursor !== previous) {
      // This includes an acknowledgement in a new epoch, after a backup was restored.
      this.#queue.push({ kind: "position", shard, cursor });
    }
    this.#wake();
    this.#unacknowledged.delete(shard);
    if (this.#unacknowledged.size > 0) return;
    this.#onOpened();
    // A WebSocket cannot be paused. The rest of the current frame is still queued.
    if (this.#queue.length >= this.#queueLengthMax) this.close();
  }
}
