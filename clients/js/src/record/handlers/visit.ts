/** One recorded request, from the POST to the PUT, for any kind of handler. */

import { runInScope, type Scope } from "../context.js";
import { PLACEHOLDER, Recording } from "../recording.js";
import { server, type WaitUntil } from "../server.js";
import { warnOnce } from "../warnings.js";
import {
  asksForRefetch,
  header,
  markRefetch,
  NESTED,
  RECORDING_HEADER,
  type RequestHead,
  type ResponseHeaders,
  setRecording,
} from "./headers.js";
import { findWaitUntil } from "./hosts.js";

const NAME_CHARS_MAX = 200;

export interface RecordOptions {
  /** What the console calls the route. By default its pattern, or else its path without IDs. */
  name?: string | undefined;
  /**
   * Keeps a serverless function running until the recording is sent. With `false`, it is sent
   * before the response ends. The common hosts are detected.
   */
  waitUntil?: WaitUntil | false | undefined;
}

export class Visit {
  readonly scope: Scope;
  /** True if the end of the response must wait for `finish`. */
  readonly isBlocking: boolean;
  readonly #waitUntil: WaitUntil | undefined;
  readonly #startedAt = performance.now();
  /** True once a response has given the ID to a client. */
  #isWanted = false;
  #isHtmx = false;

  private constructor(recording: Recording, waitUntil: WaitUntil | false | undefined) {
    this.scope = { recording };
    this.isBlocking = waitUntil === false;
    this.#waitUntil = waitUntil || undefined;
  }

  /** `args` are those of the handler, among which a host passes its context. */
  static async start(
    request: RequestHead,
    args: unknown[],
    options: RecordOptions,
  ): Promise<Visit> {
    const hostWaitUntil = options.waitUntil ?? findWaitUntil(args);
    const waitUntil = hostWaitUntil && guarded(hostWaitUntil);
    const isRefetch = asksForRefetch(request);
    const id = await server().start(shorten(options.name), isRefetch, waitUntil || undefined);
    const recording = new Recording(id, isRefetch);
    recording.name = options.name;
    const visit = new Visit(recording, waitUntil);
    visit.#isHtmx = header(request, "hx-request") !== "";
    return visit;
  }

  /** Keeps the page from repeating an action. Without an ID, statements are not collected. */
  reportWrite(headers: ResponseHeaders): void {
    const { id, hasWritten, hasChangedSession } = this.scope.recording;
    if (this.#isHtmx && (hasWritten || id === PLACEHOLDER || hasChangedSession())) {
      headers.set("Tidings-Wrote", "1");
    }
  }

  /** Adds our headers to those of the response to a request that asked for a recording. */
  annotate(status: number, headers: ResponseHeaders, sessionCookies: readonly string[] = []): void {
    const { recording } = this.scope;
    if (recording.isRefetch) markRefetch(headers, sessionCookies);
    if (!isSuccess(status)) {
      headers.delete(RECORDING_HEADER);
      recording.isOver = true;
      return;
    }
    // A proxied response depends on the statements of its origin, which ours would hide.
    const upstreamId = headers.get(RECORDING_HEADER) ?? NESTED;
    // After our placeholder, a nested wrapper can get an ID, which lacks the earlier statements.
    this.#isWanted = upstreamId === NESTED || recording.id === PLACEHOLDER;
    setRecording(headers, this.#isWanted ? recording.id : upstreamId);
    this.reportWrite(headers);
    if (!this.#isWanted && !recording.statements.isEmpty) {
      warnOnce(
        "a request ran statements and then passed on another server's recording, so those " +
          "statements are not followed; run them in that server, or name their tables there " +
          "with `follow`",
      );
    }
    if (/HIT|STALE/.test(headers.get("x-nextjs-cache") ?? "")) recording.cacheHits += 1;
  }

  /** Ends the recording, and sends it if a client has its ID. It never rejects. */
  async finish(findName: () => string | Promise<string>): Promise<void> {
    const { recording } = this.scope;
    const isWanted = !recording.isOver && (this.#isWanted || recording.isInPage);
    recording.isOver = true;
    if (!isWanted) return;
    const durationMs = performance.now() - this.#startedAt;
    const encode = async () =>
      recording.encode(shorten(recording.name ?? (await findName())), durationMs);
    await runInScope(undefined, () => server().finish(recording.id, encode, this.isBlocking));
  }

  /** Keeps the host from freezing the function. Call it before the handler returns its response. */
  keepRunning(work: Promise<unknown>): void {
    this.#waitUntil?.(work);
  }
}

export function isSuccess(status: number): boolean {
  return status >= 200 && status < 300;
}

function shorten(name: string | undefined): string | undefined {
  return name?.replace(/\s+/g, " ").slice(0, NAME_CHARS_MAX);
}

function guarded(waitUntil: WaitUntil): WaitUntil {
  return (work) => {
    try {
      waitUntil(work);
    } catch {
      warnOnce("`waitUntil` has thrown, so a recording can be lost; pass `waitUntil: false`");
    }
  };
}
