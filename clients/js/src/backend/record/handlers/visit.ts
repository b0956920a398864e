/** One recorded or read-only request, from the POST to the PUT, for any kind of handler. */

import { noteCached, watchBlindSpots } from "../blind-spots.js";
import { runInScope, type Scope } from "../context.js";
import { Allowance } from "../read-only/allowance.js";
import { RefetchGuard } from "../read-only/guard.js";
import { type Guard, PLACEHOLDER, Recording, WRITES_ONLY } from "../recording.js";
import { type Refetch, server, type WaitUntil } from "../server.js";
import { warnOnce } from "../warnings.js";
import { cookiesOf, removeRenewals, type SessionRule } from "./cookies.js";
import type { Cookies } from "./headers.js";
import {
  asksForRefetch,
  hasWritingMethod,
  header,
  NESTED,
  preventCaching,
  RECORDING_HEADER,
  type RequestHead,
  type ResponseHeaders,
  replacedId,
  setRecording,
  WROTE_HEADER,
} from "./headers.js";
import { findWaitUntil } from "./hosts.js";
import type { Paths } from "./routes.js";
import { rotatedHeader } from "./session-middleware.js";

const NAME_CHARS_MAX = 200;
const DOCUMENT_START = /^\s*<(?:!doctype\s+)?html/i;

export interface RecordOptions extends Paths {
  /** What the console calls the route. By default its pattern, or else its path without IDs. */
  name?: string | undefined;
  /**
   * Keeps a serverless function running until the recording is sent. With `false`, it is sent
   * before the response ends. The common hosts are detected.
   */
  waitUntil?: WaitUntil | false | undefined;
}

export class Visit {
  /** What is sent. Of a request that is not recorded, it has only the stopped writes. */
  readonly recording: Recording;
  readonly scope: Scope;
  /** True if the end of the response must wait for `finish`. */
  readonly isBlocking: boolean;
  readonly #waitUntil: WaitUntil | undefined;
  readonly #startedAt = performance.now();
  /** True once a response has given the ID to a client. */
  #isWanted = false;
  #isHtmxGet = false;
  /** What the body has shown so far. Only a whole `document` needs the script's tag to be live. */
  #body: "unknown" | "document" | "live" = "unknown";
  #cookies: Cookies = new Map();

  private constructor(
    recording: Recording,
    isRecorded: boolean,
    waitUntil: WaitUntil | false | undefined,
  ) {
    this.recording = recording;
    this.scope = { recording: isRecorded ? recording : new Recording(WRITES_ONLY) };
    this.scope.recording.guard = recording.guard;
    this.isBlocking = waitUntil === false;
    this.#waitUntil = waitUntil || undefined;
  }

  /** `args` are those of the handler, among which a host passes its context. */
  static async start(
    request: RequestHead,
    args: unknown[],
    options: RecordOptions,
    { isRecorded } = { isRecorded: true },
  ): Promise<Visit> {
    const hostWaitUntil = options.waitUntil ?? findWaitUntil(args);
    const waitUntil = hostWaitUntil && guarded(hostWaitUntil);
    const isRefetch = !isRecorded || asksForRefetch(request);
    watchBlindSpots();
    const refetch: Refetch = {
      replaces: replacedId(request),
      unrecorded: !isRecorded || undefined,
    };
    const id = await server().start(
      shorten(options.name),
      isRefetch,
      waitUntil || undefined,
      refetch,
    );
    const recording = new Recording(id, isRefetch);
    recording.name = options.name;
    // A POST can use up a token, which anyone could keep by claiming a refetch.
    if (!hasWritingMethod(request)) recording.keptSessionKeys = refetch.keptSessionKeys ?? [];
    // Without `[recordings]`, the owner has no way to allow a lookup's write.
    const isExempt = server().isOff && header(request, "tidings-refetch") !== "1";
    if (isRefetch && !isExempt)
      recording.guard = new RefetchGuard(recording, new Allowance(refetch.lists));
    const visit = new Visit(recording, isRecorded, waitUntil);
    const isHtmx = header(request, "hx-request") !== "";
    visit.#isHtmxGet = isHtmx && !hasWritingMethod(request);
    if (isHtmx || header(request, "turbo-frame")) visit.#body = "live";
    if (isRefetch) visit.#cookies = cookiesOf(request);
    return visit;
  }

  get guard(): Guard | undefined {
    return this.recording.guard;
  }

  get isRecorded(): boolean {
    return this.scope.recording === this.recording;
  }

  /** Call it once the application has produced its whole response. */
  noteResponse(): void {
    this.recording.respondedAt ??= performance.now();
  }

  /** Takes each chunk of the response, if possible before its headers are sent. */
  noteBody(chunk: unknown): void {
    if (this.#body === "live" || this.scope.recording.isInPage) return;
    const text = chunk instanceof Uint8Array ? new TextDecoder().decode(chunk) : chunk;
    if (typeof text !== "string" || text === "") return;
    const isDocument = this.#body === "document" || DOCUMENT_START.test(text);
    this.#body = isDocument && !text.includes("tidings-recording") ? "document" : "live";
  }

  get #lacksTag(): boolean {
    return this.#body === "document" && !this.scope.recording.isInPage;
  }

  /** Keeps the page from repeating an action. Without an ID, statements are not collected. */
  reportWrite(headers: ResponseHeaders): void {
    const { id, hasWritten, hasChangedSession } = this.scope.recording;
    if (this.#isHtmxGet && (hasWritten || id === PLACEHOLDER || hasChangedSession())) {
      headers.set(WROTE_HEADER, "1");
    }
  }

  /** Adds our headers to those of the response to a request that asked for a recording. */
  annotate(status: number, headers: ResponseHeaders, cookieRules: SessionRule[] = []): void {
    const { recording } = this;
    if (!this.isRecorded) return;
    if (recording.isRefetch) {
      headers.set("Tidings-Recorder", "1");
      const rotated = rotatedHeader(recording.findSessionChanges().replaced);
      if (rotated) headers.set("Tidings-Rotated", rotated);
      // This includes the login page to which a refetch is redirected.
      removeRenewals(this.#cookies, headers, cookieRules, recording);
    }
    // If a later chunk has the tag, the page takes the ID from there.
    if (isSuccess(status) && this.#lacksTag) return;
    this.#noteRouteCache(headers);
    if (recording.isRefetch) preventCaching(headers);
    if (!isSuccess(status)) {
      headers.delete(RECORDING_HEADER);
      // A refetch can still have a stopped write to report.
      if (!this.guard) recording.isOver = true;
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
  }

  #noteRouteCache(headers: ResponseHeaders): void {
    const { recording } = this.scope;
    const state = headers.get("x-nextjs-cache");
    if (state !== "HIT" && state !== "STALE") return;
    // The server repeats a refetch that has hits, but no refetch can bypass this cache.
    if (!recording.isRefetch) recording.cacheHits += 1;
    const lifeS = Number(/s-maxage=(\d+)/.exec(headers.get("Cache-Control") ?? "")?.[1]);
    noteCached(recording, "a static route of Next.js", state === "STALE" ? 0 : lifeS);
  }

  /**
   * Ends the recording, and sends it if a client has its ID or it was stopped. It never rejects.
   *
   * Writes that the handler has not awaited, or that start by the time of `closed`, still count.
   */
  async finish(findName: () => string | Promise<string>, closed?: Promise<void>): Promise<void> {
    const { recording, guard } = this;
    const isWanted = () =>
      !recording.isOver && Boolean(this.#isWanted || recording.isInPage || guard?.isStopped);
    const durationMs = performance.now() - this.#startedAt;
    if (isWanted() || (guard && !recording.isOver))
      await recording.statements.waitForWrites(closed);
    const isSent = isWanted();
    recording.isOver = true;
    this.scope.recording.isOver = true;
    if (!isSent) return;
    recording.isWithdrawn ||= this.#lacksTag;
    const encode = async () => {
      recording.name = shorten(recording.name ?? (await findName()));
      return recording.encode(recording.name, durationMs);
    };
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
