/**
 * Asks for the recording of one read, and decides what becomes of its response.
 *
 * | the read | fails with | then |
 * |---|---|---|
 * | is part of a refresh | a network error or 5xx | it is repeated unseen, until the URL changes |
 * | is part of a refresh | a fault in a 200 | the same three times; then it is shown and polled |
 * | is part of a refresh | nothing, but a draft has begun | it is repeated after the draft |
 * | is the page's own | either | the page sees it, and it is polled if it has worked before |
 * | has failed from the start | either | the page sees it |
 */

import { FOLLOW_UP_MS } from "../refetch/delays.js";
import { operationType } from "../refetch/graphql.js";
import { headersFor } from "../refetch/headers.js";
import { noteActivity } from "../refetch/quiet.js";
import { findDraft } from "../refetch/reader/input.js";
import { currentRoute } from "../refetch/reader/use.js";
import {
  hasHeader,
  isData,
  isLocal,
  type Observation,
  type Received,
  type SentRequest,
} from "../refetch/requests.js";
import { FAULT_RETRIES, hasGraphQLErrors, verdictOf } from "../refetch/verdict.js";
import { warnNotLive, whyUnrecorded } from "../refetch/warnings.js";
import { checkEmbeddedCopies, noteData } from "../texts/copies.js";
import type { Connection, Refresh } from "./connection.js";
import { isIdle, type Read } from "./followed.js";
import type { ConnectOptions } from "./options.js";

/** Returns undefined unless it is a read. */
export function observeRead(connection: Connection, request: SentRequest): Observation | undefined {
  const { refresh } = connection;
  const { method, url } = request;
  const isAccepted = isRead(connection.options, request);
  if (refresh && (isAccepted || (isLocal(url) && method !== "GET"))) refresh.hasSentRequest = true;
  return isAccepted ? new ObservedRead(connection, request) : undefined;
}

function isRead({ isRead, origins = [] }: ConnectOptions, request: SentRequest): boolean {
  const { method, url, body } = request;
  const type = method === "POST" ? operationType(body) : undefined;
  if (isRead) return type !== "mutation" && isRead(request) === true;
  const isListed = origins.some(
    (own) => new URL(own, location.href).origin === new URL(url).origin,
  );
  return (isLocal(url) || isListed) && (method === "GET" || type === "query");
}

class ObservedRead implements Observation {
  readonly headers: Record<string, string>;
  readonly #connection: Connection;
  readonly #request: SentRequest;
  readonly #read: Read;
  readonly #previous: Read | undefined;
  /** Unset for a read that the application sends by itself. */
  readonly #refresh: Refresh | undefined;
  readonly #href = location.href;
  readonly #route = currentRoute();
  readonly #departures: number;
  /** True if it refreshes data that has come with the document. */
  readonly #replacesDocument: boolean;
  #failures = 0;
  #responses = 0;

  constructor(connection: Connection, request: SentRequest) {
    const { options, reads } = connection;
    const { method, url, body } = request;
    const key = options.key?.(request);
    // A body that cannot be compared makes each read a new one.
    const isOpaque = Boolean(request.options.body) && !body;
    const target = `${[key, method, url, isOpaque ? Math.random() : body]}`;
    const previous = [...reads].findLast((read) => read.target === target);
    const refresh = connection.refreshOf(previous);
    this.#connection = connection;
    this.#request = request;
    this.#previous = previous;
    this.#departures = connection.departures;
    this.#refresh = refresh;
    const isUnseen = (read: Read) =>
      !read.target && connection.due.has(read) && read.route === this.#route;
    this.#replacesDocument = Boolean(connection.fallback) && !previous && [...reads].some(isUnseen);
    this.#read = {
      target,
      key,
      headers: `${[...request.headers]}`,
      sentAt: performance.now(),
      state: "followed",
    };
    // Routers prefetch the data of the link under the pointer, also during a refresh.
    const link =
      refresh && previous ? null : document.querySelector<HTMLAnchorElement>("a[href]:hover");
    const isPrefetch =
      link?.href && url.startsWith(link.href) && !location.href.startsWith(link.href);
    if (isPrefetch) this.#read.route = link.pathname;
    // A query library refreshes the reads that it has marked.
    if (!isOpaque && !hasHeader(request, "Tidings-Record")) this.#read.request = request;
    // Only the application's recorder can confirm that a POST is a read.
    this.headers = headersFor(refresh && (method === "GET" || previous?.id), previous?.id);
    if (previous) previous.isLoading = true;
    if (refresh) refresh.keys.push(key);
    else connection.hasRead = true;
  }

  onResponse(reply: Received): void {
    if (this.#refresh && verdictOf(reply) === "refused") this.#refresh.hasClientError = true;
    if (this.#previous && !this.#refresh) this.#connection.refetcher.noteOwnRead();
  }

  onBody(reply: Received, body: string, canRepeat: boolean): Promise<void> | undefined {
    const { refetcher, held, isClosed, fallback } = this.#connection;
    const { target } = this.#read;
    const previous = this.#previous;
    const verdict = verdictOf(reply);
    const hasFailed = verdict === "retried" || this.#isFaulty(reply, body);
    const mayRecover =
      verdict === "retried"
        ? previous?.fault !== "old"
        : reply.id && !previous?.fault && this.#failures < FAULT_RETRIES;
    const isAwaited = canRepeat && this.#href === location.href && !isClosed;
    this.#responses++;
    noteActivity(this.#request, FOLLOW_UP_MS);
    if (isAwaited && hasFailed && mayRecover) return this.#hold(reply);

    refetcher.endRetries(this);
    // A 4xx response leads to another page, as Inertia's 409 does after a deployment.
    const endsPage = verdict === "refused" && fallback;
    const find = () => (endsPage ? findDraft() : refetcher.draft);
    if (isAwaited && find()) {
      held.set(target, this.#request);
      return refetcher.waitForDraft(find);
    }
    if (held.get(target) === this.#request) held.delete(target);
    if (previous) previous.isLoading = false;
    if (this.#refresh && isAwaited) this.#connection.noteResponse(this.#refresh);
    // After a 304, the application keeps what an earlier response said.
    if (reply.status !== 304) this.#follow(reply, body, hasFailed);
    return undefined;
  }

  /** True if a response reports a fault in its body, or has lost its recording. */
  #isFaulty({ status, id, isUnmarked }: Received, body: string): boolean {
    const previous = this.#previous;
    if (id) return (this.#connection.options.isFailure ?? hasGraphQLErrors)(body);
    // An outage can end between the two attempts. If that repeats, it is a redirect.
    return (
      status === 200 && Boolean(isUnmarked ? !previous?.isMoved : previous?.id || previous?.fault)
    );
  }

  /** Of several requests for one target, only the latest keeps trying. */
  async #hold(reply: Received): Promise<void> {
    const { held, refetcher } = this.#connection;
    held.set(this.#read.target, this.#request);
    do await refetcher.backOff(this, this.#failures++, reply);
    while ((held.get(this.#read.target) ?? this.#request) !== this.#request);
  }

  #follow(reply: Received, body: string, hasFailed: boolean): void {
    const { status, id, header, isUnmarked = false } = reply;
    const { reads, refetcher } = this.#connection;
    const previous = this.#previous;
    const isUnrecorded = status === 200 && !id;
    if (isUnrecorded && !(isUnmarked && hasFailed)) {
      warnNotLive(
        this.#request.method,
        this.#request.url,
        whyUnrecorded(header?.("Tidings-Skipped")),
      );
    }
    const read: Read = { ...this.#read, id, isMoved: isUnrecorded && isUnmarked };
    if (this.#refresh || this.#departures !== this.#connection.departures)
      read.route ??= this.#route;
    const newFault = isUnmarked || this.#refresh || previous ? "new" : "old";
    if (hasFailed) read.fault = previous?.fault ?? newFault;
    if (isUnrecorded) read.unrecordedCount = (previous?.unrecordedCount ?? 0) + 1;
    if (!id && !previous?.request) read.request = undefined;
    const isOutage = hasFailed && verdictOf(reply) !== "refused";
    read.body = isOutage && previous ? previous.body : id && isData(reply) ? body : "";
    // A component can ignore the response to a refresh.
    read.shownBody = this.#refresh && previous ? previous.shownBody : read.body;
    const isRefreshed = this.#refresh || previous?.signal;
    const isLoading = () => !this.#connection.isSettled;
    const isFollowed = () => reads.has(read) && !isIdle(read) && !read.signal;
    const update = { before: previous?.body, after: read.body, isFollowed };
    noteData(isRefreshed ? refetcher : undefined, update, isLoading);
    if (this.#replacesDocument && read.body) checkEmbeddedCopies(refetcher, read.body, isLoading);
    // A refresh that was overtaken while it was held can now store its other, older responses.
    const isOvertaken = this.#responses > 1 && !reads.has(previous as Read);
    this.#connection.follow(
      read,
      read.fault === "new" || isOvertaken ? "expired" : undefined,
      previous,
    );
  }
}
