/**
 * Reads the shards of a watch over one WebSocket, or over one SSE stream each. Both pass on
 * messages in the form of SSE data, and run until they fail or their signal aborts.
 */

import { sendRequest } from "../core/endpoint.js";
import { TidingsError } from "../core/errors.js";
import type { SubscribeFrame } from "../core/frames.js";
import { PROTOCOL_VERSION } from "../core/protocol.js";
import { EventStreamParser } from "../transports/event-stream.js";
import type { SocketConstructor } from "../transports/ws.js";
import { type Fields, parseMessage, withQuery } from "./codec.js";
import { connectionLost, EventLogError } from "./error.js";
import { type LogHttp, readLogError } from "./http.js";

export interface Receiver {
  signal: AbortSignal;
  /** Resolves once every shard is acknowledged. */
  opened: Promise<void>;
  /** Takes a notification, a `gap` or a `beat`. A shard's first message acknowledges it. */
  receive(shard: number, message: Fields): void;
}

/** Four of the server's heartbeats. It also limits the wait for an acknowledgement. */
const SILENCE_MS = 20_000;

export function readSocket(
  http: LogHttp,
  token: string | undefined,
  requests: SubscribeFrame[],
  receiver: Receiver,
): Promise<never> {
  return new Promise((_, reject) => {
    const url = new URL("socket", http.endpoint.base).href.replace(/^http/, "ws");
    const socket = new (http.Socket as SocketConstructor)(url);
    const send = (frame: object) => socket.send(JSON.stringify(frame));
    const keepAlive = watchdog(http, receiver.signal, reject);
    const shards = new Map<unknown, number>();
    let heartbeatMs = Infinity;
    let beatAt = http.clock.now();

    function receive(scope: unknown, message: Fields): void {
      const shard = shards.get(scope);
      if (shard !== undefined) receiver.receive(shard, message);
    }

    function handle(frame: Fields): void {
      const { scope, cursor } = frame;
      switch (frame.t) {
        case "hello":
          heartbeatMs = Number(frame.heartbeat_ms);
          for (const request of requests) send(request);
          break;
        case "ack":
          shards.set(scope, Number(frame.id));
          // Otherwise a gap follows, and the position must not move before it is delivered.
          if (frame.resumed || !requests[Number(frame.id)]?.since) receive(scope, { cursor });
          break;
        case "changes":
          for (const change of frame.changes as Fields[]) receive(scope, change);
          receive(scope, { cursor });
          break;
        case "gap":
          receive(scope, { op: "gap", cursor, reason: frame.reason });
          break;
        case "beat":
          for (const [scope, cursor] of Object.entries(frame.cursors ?? {})) {
            receive(scope, { cursor });
          }
          break;
        case "reconnect":
          throw closing(frame.reason, frame.delay_ms);
        case "error": {
          // A token that has expired is renewed by reconnecting.
          const isExpired = frame.code === "unauthorized" && shards.size === requests.length;
          throw new EventLogError({ ...frame, retry: frame.retry || isExpired });
        }
      }
    }

    socket.onopen = () => send({ t: "hello", v: PROTOCOL_VERSION, token });
    socket.onmessage = ({ data }) => {
      keepAlive();
      try {
        handle(parseMessage(data));
        // Sent from here because browsers throttle the timers of background tabs.
        if (!receiver.signal.aborted && http.clock.now() - beatAt >= heartbeatMs) {
          beatAt = http.clock.now();
          send({ t: "beat" });
        }
      } catch (error) {
        socket.onmessage = null;
        reject(error);
      }
    };
    socket.onclose = ({ code }) => reject(connectionLost(`the WebSocket closed with code ${code}`));
    // Node 22 fires no close event after a failed handshake.
    socket.onerror = ({ error }) => reject(connectionLost("the WebSocket failed", error));
    receiver.signal.addEventListener("abort", () => {
      socket.onopen = socket.onmessage = null;
      socket.close(1000);
    });
  });
}

export function readStreams(
  http: LogHttp,
  token: string | undefined,
  requests: SubscribeFrame[],
  receiver: Receiver,
): Promise<never> {
  const { signal } = receiver;

  async function read(
    request: SubscribeFrame,
    shard: number,
    keepAlive: () => void,
  ): Promise<never> {
    const init = { headers: { Accept: "text/event-stream" }, signal };
    const path = withQuery("watch", { scope: request.scope, since: request.since });
    const response = await sendRequest(http.endpoint, path, init, token);
    if (!response.ok || !response.body) throw await readLogError(response);
    const reader = response.body.getReader();
    const [decoder, parser] = [new TextDecoder(), new EventStreamParser()];
    for (;;) {
      const { done, value } = await reader.read();
      if (done || signal.aborted) throw connectionLost(`the stream of ${request.scope} ended`);
      keepAlive();
      for (const { event, data } of parser.push(decoder.decode(value, { stream: true }))) {
        if (data === undefined) continue;
        const message = parseMessage(data);
        if (event === "closing") throw closing(message.reason, message.retry_after_ms);
        if (event === "error")
          throw new EventLogError({ ...(message.error as Fields), retry: true });
        receiver.receive(shard, message);
        // One shard's backlog must not fill the queue while another is still connecting.
        await receiver.opened;
      }
    }
  }

  return new Promise((_, reject) => {
    for (const [shard, request] of requests.entries()) {
      read(request, shard, watchdog(http, signal, reject)).catch(reject);
    }
  });
}

/** Calls `fail` unless the returned function is called regularly, until `signal` aborts. */
function watchdog(http: LogHttp, signal: AbortSignal, fail: (error: Error) => void): () => void {
  const expire = () => {
    const message = `the watch received nothing for ${SILENCE_MS / 1000} s`;
    fail(new TidingsError("timeout", message, { retry: true }));
  };
  let cancel = http.clock.schedule(SILENCE_MS, expire);
  signal.addEventListener("abort", () => cancel());
  return () => {
    cancel();
    cancel = http.clock.schedule(SILENCE_MS, expire);
  };
}

/** After a permanent reason other than damage, such as a revoked token, the next request fails. */
function closing(reason: unknown, delayMs: unknown): EventLogError {
  const message = `the server closed the watch (${reason})`;
  const code = reason === "too-slow" || reason === "log-damaged" ? reason : "connection-lost";
  const retry = code !== "log-damaged";
  return new EventLogError({ code, message, retry, retry_after_ms: delayMs });
}
