/** The socket transport: sync protocol frames as text messages of one WebSocket. */

import type { Clock } from "../clock.js";
import { decode, type ClientFrame } from "../frames.js";
import { CLOSE_ABNORMAL, PROTOCOL_VERSION } from "../protocol.js";
import { connectionFailure, UNREACHABLE_FIX } from "./transport.js";
import type { Transport, TransportEvents } from "./transport.js";

/** The part of a WebSocket that is used here; browsers, Node.js and npm `ws` all have it. */
export interface SocketLike {
  onopen: ((event: any) => void) | null;
  onmessage: ((event: any) => void) | null;
  onclose: ((event: any) => void) | null;
  onerror: ((event: any) => void) | null;
  send(text: string): void;
  close(code?: number, reason?: string): void;
}

/** A constructor of sockets. */
export type SocketConstructor = new (url: string) => SocketLike;

/**
 * Connects to `url`, the `http` or `https` address of `/v1/socket`. A constructor that throws is
 * reported as a close, like any other failed dial.
 */
export function openSocket(
  url: URL,
  Socket: SocketConstructor,
  clock: Clock,
  events: TransportEvents,
): Transport {
  let socket: SocketLike;
  try {
    socket = new Socket(url.href.replace(/^http/, "ws"));
  } catch (cause) {
    const error = connectionFailure(`could not create a WebSocket: ${cause}`, { cause });
    queueMicrotask(() => events.onClosed(CLOSE_ABNORMAL, error));
    return { send: () => {}, close: () => {} };
  }

  let isOpen = false;
  let detail: string | undefined;
  const send = (frame: ClientFrame) => {
    if (isOpen) socket.send(JSON.stringify(frame));
  };
  // `onerror` stays, because npm `ws` throws without it.
  const removeListeners = () => {
    isOpen = false;
    socket.onopen = socket.onmessage = socket.onclose = null;
  };
  socket.onopen = () => {
    isOpen = true;
    events.onOpened();
  };
  socket.onmessage = ({ data }: { data: unknown }) => {
    events.onHeard(clock.now());
    const malformed = { t: "malformed" } as const;
    const frame = typeof data === "string" ? decode(data, malformed) : malformed;
    if (frame) events.onFrame(frame);
  };
  socket.onclose = ({ code = CLOSE_ABNORMAL, reason }: { code?: number; reason?: string }) => {
    const fix = isOpen ? undefined : UNREACHABLE_FIX;
    const message = `WebSocket ${isOpen ? "closed" : "handshake failed"} with code ${code}`;
    removeListeners();
    events.onClosed(code, connectionFailure(message, { fix, detail: reason || detail }));
  };
  // Outside browsers, the error names the cause.
  socket.onerror = (event?: { message?: string }) => {
    detail = event?.message;
    // Node 22 fires no close event after a failed handshake.
    if (!isOpen) socket.onclose?.({});
  };
  return {
    send,
    probe: () => send({ t: "hello", v: PROTOCOL_VERSION }),
    close(code, reason) {
      removeListeners();
      socket.close(code, reason);
    },
  };
}
