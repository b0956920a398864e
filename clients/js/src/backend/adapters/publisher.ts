/** A backend's publications to declared channels, held streams and finite streams. */

import { type Clock, systemClock } from "../../connection/clock.js";
import { Endpoint, sendRequest } from "../../connection/endpoint.js";
import { badRequest } from "../../connection/errors.js";
import { fieldsOf } from "../../connection/frames.js";
import { jsonOf } from "../../connection/limits.js";
import { randomId } from "../../connection/random-id.js";
import { type Requester, request } from "../../connection/request.js";
import { channelPart, encode, ofChannel, type Params } from "../../connection/scope.js";
import { type ServerOptions, serversOf, tokenOf } from "./http.js";
import { type HoldMessage, type HoldPublished, StreamWriter } from "./stream-writer.js";

/** The server keeps a held message's key for one minute, and a retry has to arrive within it. */
const RETRY_TIME_MS = 45_000;
/** The server's default. */
const IDLE_MS = 60_000;
/** Each result of these routes has one of these members. */
const RESULT_MEMBERS = ["id", "items", "repeated", "results"];

export interface PublisherOptions extends ServerOptions {
  /** From `tidings token add --publish`. The default is `TIDINGS_TOKEN`. */
  token?: string | undefined;
  /** Replaced in tests. */
  clock?: Clock;
}

export interface KeyOptions {
  /** Makes it safe to repeat the call. The default is random, and covers only its own retries. */
  idempotencyKey?: string | undefined;
}

export interface ChannelMessage {
  channel: string;
  params?: Params | undefined;
  event: string;
  data?: unknown;
}

export interface StreamOptions {
  /** The stream fails after this long without a publication. The default is a minute. */
  idleMs?: number | undefined;
  /** The stream is removed this long after its end. The default is an hour. */
  keepMs?: number | undefined;
}

export interface HoldStatus {
  /** A page passes this as `since` to receive every later message. */
  id: string;
  /** The number of readers on the node that responded. */
  receivers: number;
  /** Only a finite stream has one. */
  state?: "open" | "closed" | "failed";
}

interface Call extends KeyOptions {
  body?: unknown;
  /** Retries for this long, in place of a few times. */
  retryTimeMs?: number | undefined;
}

/** Creates a publisher. It holds no connection, so it needs no closing. */
export function createPublisher(options: PublisherOptions = {}): Publisher {
  return new Publisher(options);
}

/** Every call has an idempotency key, and is retried on the next node after a transient error. */
export class Publisher {
  readonly #link: Requester;

  constructor(options: PublisherOptions) {
    const clock = options.clock ?? systemClock;
    const url = serversOf(options).map((server) => server.trim());
    const endpoint = new Endpoint({ ...options, url }, clock);
    const token = tokenOf(options);
    this.#link = {
      clock,
      random: Math.random,
      request: (path, init) => sendRequest(endpoint, path, init, token),
      isResult: (body) => RESULT_MEMBERS.some((member) => member in body),
    };
  }

  /** Publishes on a declared channel. Returns the event's cursor if the channel has a history. */
  async publish(message: ChannelMessage, options?: KeyOptions): Promise<string | undefined> {
    return (await this.publishBatch([message], options))[0];
  }

  /** Publishes on any declared channels in order. If one event is invalid, none is published. */
  async publishBatch(
    messages: readonly ChannelMessage[],
    options?: KeyOptions,
  ): Promise<(string | undefined)[]> {
    const events = messages.map(({ channel, params, ...event }) => ({
      ...event,
      channel: channelPart(ofChannel(channel, params)),
    }));
    const call = { ...options, body: { events } };
    const { results } = await this.#send<{ results: { cursor?: string }[] }>(
      "POST",
      "channels",
      call,
    );
    return results.map((result) => result.cursor);
  }

  /** Publishes to the streams that are held on `channel`. */
  async publishHold(
    channel: string,
    message: HoldMessage,
    options?: KeyOptions,
  ): Promise<HoldPublished> {
    return this.#send("POST", holdPath(channel), { ...options, body: message });
  }

  /** Publishes several messages in order, and returns a result for each. */
  async publishHoldBatch(
    channel: string,
    messages: readonly HoldMessage[],
    options?: KeyOptions,
  ): Promise<HoldPublished[]> {
    return this.#postBatch(holdPath(channel), { ...options, body: messages });
  }

  /** Ends the streams on `channel` whose `Tidings-Session` matches `session`, or all. */
  async endHolds(channel: string, session: Params = {}, options?: KeyOptions): Promise<void> {
    // An omitted label would widen the match, so `undefined` is sent as text too.
    const labels = Object.entries(session).map(
      ([name, value]) => `${encode(name)}=${encode(`${value}`)}`,
    );
    await this.#send("DELETE", `${holdPath(channel)}?${labels.join("&")}`, { ...options });
  }

  /** Returns the position and readers of a hold channel, and the state of a finite stream. */
  async holdStatus(name: string): Promise<HoldStatus> {
    return this.#send("GET", holdPath(name), {});
  }

  /** Creates a finite stream, or returns the status of the existing one without changing it. */
  async createStream(name: string, options: StreamOptions = {}): Promise<HoldStatus> {
    return this.#create(name, options);
  }

  /**
   * Creates a finite stream if necessary, and passes its writer to `produce`. A return closes the
   * stream, and an error fails it. A cancellation only ends `produce`, at its next publication.
   */
  async stream(
    name: string,
    produce: (stream: StreamWriter) => unknown,
    options: StreamOptions = {},
  ): Promise<{ cancelled: boolean }> {
    const idleMs = options.idleMs ?? IDLE_MS;
    const { id, receivers } = await this.#create(name, options, idleMs);
    const path = `${holdPath(name)}?producer=${randomId()}&stream=${encode(id)}`;
    const post = (body: unknown, retryTimeMs = idleMs) =>
      this.#postBatch(path, { body, retryTimeMs });
    return StreamWriter.run(post, receivers, produce);
  }

  /**
   * Closes a finite stream, which cancels its producer. Returns false if the stream had ended or
   * does not exist. That includes a retry whose first attempt closed it.
   */
  async closeStream(name: string, last?: HoldMessage): Promise<boolean> {
    const body = { ...last, close: true };
    try {
      return !(await this.#send<HoldPublished>("POST", holdPath(name), { body })).repeated;
    } catch (error) {
      const { code } = fieldsOf(error);
      if (code === "stream-closed" || code === "not-finite") return false;
      throw error;
    }
  }

  #create(name: string, options: StreamOptions, retryTimeMs?: number): Promise<HoldStatus> {
    const body = { idle_ms: options.idleMs, keep_ms: options.keepMs };
    return this.#send("PUT", holdPath(name), { body, retryTimeMs });
  }

  async #postBatch(path: string, call: Call): Promise<HoldPublished[]> {
    return (await this.#send<{ items: HoldPublished[] }>("POST", path, call)).items;
  }

  #send<T>(method: string, path: string, call: Call): Promise<T> {
    const body = jsonOf("data", call.body) ?? null;
    const headers = new Headers({ "Idempotency-Key": call.idempotencyKey ?? randomId() });
    if (body) headers.set("Content-Type", "application/json");
    const retryUntil = this.#link.clock.now() + (call.retryTimeMs ?? RETRY_TIME_MS);
    const retriesMax = call.retryTimeMs === undefined ? undefined : Infinity;
    const { signal } = new AbortController();
    return request(
      { ...this.#link, retryUntil },
      path,
      signal,
      { method, headers, body },
      retriesMax,
    );
  }
}

function holdPath(name: string): string {
  // These would select another route.
  if (["", ".", ".."].includes(name)) throw badRequest(`invalid hold name: "${name}"`);
  return `holds/${encode(name)}`;
}
