/** Finds out when the response to a request of the page's own scripts is outdated. */

import { parseJson } from "../../refetch/bodies.js";
import type { PageRequest } from "../../refetch/options.js";
import { sleep } from "../../refetch/quiet.js";
import { RecordingRefetcher } from "../../refetch/recording-refetcher.js";
import { describeRequest, isLocal } from "../../refetch/requests.js";
import type { Reason } from "../../refetch/scheduler.js";
import { reportUnfollowed } from "../../refetch/status/status.js";
import { type Reply, replyOf } from "../../refetch/verdict.js";
import { warnNotLive, whyUnrecorded } from "../../refetch/warnings.js";
import { hasLastingChange } from "../../texts/members.js";
import { withoutTokens } from "../morph/digest.js";
import { fetchAgain } from "../response.js";
import { SECOND_RENDER_MS } from "../safety/noise.js";
import type { SentRequest } from "./requests.js";

/** Ours, and those of the libraries whose responses are fragments. */
const FOLLOWED_HEADER = /^(tidings|hx|turbo|x-turbo)-/;
const RESPONSE_HEADERS = ["Content-Type", "Tidings-Recording", "Tidings-Wrote"];
const DATA_TYPE = /^(application\/(.+\+)?json|text\/html)\b/;

export interface Loaded {
  url: URL;
  headers: Record<string, string>;
  type: string;
  text: string;
}

export class Source extends RecordingRefetcher {
  isOutdated = false;
  readonly url: URL;
  #loaded: Loaded;
  #onResponse: (reason: Reason, isChanged: boolean) => void;
  /** The body with which the next one is compared. */
  #latest: string;
  /** False until it is known whether a write has come between the script's request and ours. */
  #isSettled = false;
  #reason: Reason = "unsure";
  #request = new AbortController();
  #isStopped = false;

  constructor(
    url: string,
    loaded: Loaded,
    mayRepeat: () => boolean,
    onResponse: (reason: Reason, isChanged: boolean) => void,
  ) {
    super(url, { kind: () => "morph", refetch: () => this.#load(), isBusy: () => !mayRepeat() });
    this.url = loaded.url;
    this.#loaded = loaded;
    this.#onResponse = onResponse;
    this.#latest = stableBody(loaded.text);
    this.follow([]);
    super.signal("changed");
  }

  override signal(reason: Reason): void {
    if (reason === "changed") this.#reason = reason;
    super.signal(reason);
  }

  override stop(): void {
    this.#isStopped = true;
    this.#request.abort();
    super.stop();
  }

  async #load(): Promise<void> {
    const [replaces = "1"] = this.signalled;
    const { url, headers } = this.#loaded;
    this.#request = new AbortController();
    const { response, text, failure } = await fetchAgain(
      url.href,
      this.#request,
      replaces,
      headers,
    );
    if (this.#isStopped) return;
    if (failure) return this.fail(failure);
    const id = response.headers.get("Tidings-Recording");
    const isSameRoute = response.ok && response.headers.get("Content-Type") === this.#loaded.type;
    if (!this.#isSettled && !(id && isSameRoute)) {
      warnNotLive(
        "GET",
        url.href,
        id
          ? "its refetch gets another response"
          : whyUnrecorded(response.headers.get("Tidings-Skipped")),
      );
      reportUnfollowed();
      return this.stop();
    }

    const body = stableBody(text);
    const isNoise = this.isVerifying && response.ok && (await this.#isNoise(body));
    if (this.#isStopped) return;
    const isChanged = this.#compare(body) && !(isNoise && this.isVerifying);
    const reason = this.isVerifying ? this.reason : this.#reason;
    this.#reason = "unsure";
    this.isOutdated ||= isChanged;
    this.follow(id ? [id] : [], isChanged);
    if (!this.#isSettled) super.signal("changed");
    else if (!id) super.signal("expired");
    this.#onResponse(reason, isChanged);
  }

  /** True if `body` differs only in what differs in every response, such as the time. */
  async #isNoise(body: string): Promise<boolean> {
    if (body === this.#latest) return false;
    await sleep(SECOND_RENDER_MS);
    const { url, headers } = this.#loaded;
    const { response, text } = await fetchAgain(url.href, this.#request, "1", headers);
    return response.ok && !hasLastingChange(this.#latest, body, stableBody(text));
  }

  /**
   * Our first response can differ from the script's after a write, or because each has the time in
   * it. Only in the first case does a second one repeat it.
   */
  #compare(body: string): boolean {
    const shown = stableBody(this.#loaded.text);
    const previous = this.#latest;
    this.#latest = body;
    if (this.#isSettled) return body !== previous;
    this.#isSettled = body === shown || previous !== shown;
    return body !== shown && body === previous;
  }
}

export interface Exchange {
  request: PageRequest;
  reply: Reply;
  /** Set if it is a successful `GET` of data or HTML, which can be repeated. */
  loaded: Loaded | undefined;
}

/** Resolves to a request of the page's origin and its response, unless something else follows it. */
export async function exchangeOf([args, result]: SentRequest): Promise<Exchange | undefined> {
  const isXhr = !(result instanceof Promise);
  const request = isXhr
    ? describeRequest(args[1] as string, { method: args[0] as string })
    : describeRequest(args[0], args[1] as RequestInit);
  const { method, url, headers } = request;
  const response = await (isXhr ? isLocal(url) && responseOf(result) : result);
  if (!response) return undefined;
  const reply = replyOf(response);
  const type = response.headers.get("Content-Type") ?? "";
  // Recorders record a request for HTML unasked. An XMLHttpRequest does not show who has asked.
  const isRecordedUnasked = !isXhr && /html/.test(headers.get("Accept") ?? "");
  const isRecordedForOther = Boolean(reply.id) && !isRecordedUnasked;
  const hasLibrarysHeader = [...headers.keys()].some((name) => FOLLOWED_HEADER.test(name));
  const isOurs = isLocal(url) && !isRecordedForOther;
  if (!isOurs || hasLibrarysHeader || method !== "GET" || !response.ok || !DATA_TYPE.test(type)) {
    // The copy of a stream would keep all that the page has read.
    response.body?.cancel().catch(() => {});
    const isFollowed = !isOurs || (hasLibrarysHeader && method === "GET");
    return isFollowed ? undefined : { request, reply, loaded: undefined };
  }
  // The headers of an XMLHttpRequest cannot be read. These are the usual ones.
  if (isXhr) headers.set("X-Requested-With", "XMLHttpRequest");
  if (!headers.has("Accept")) headers.set("Accept", isXhr ? type.replace(/;.*/, "") : "*/*");
  const text = await response.text().catch(() => "");
  const loaded = { url: new URL(url), headers: Object.fromEntries(headers), type, text };
  return { request, reply, loaded: text ? loaded : undefined };
}

async function responseOf(xhr: XMLHttpRequest): Promise<Response | undefined> {
  if (xhr.readyState !== xhr.DONE) {
    await new Promise((resolve) => xhr.addEventListener("loadend", resolve));
  }
  if (xhr.status !== 200) return undefined;
  const body = xhr.responseType === "json" ? JSON.stringify(xhr.response) : xhr.response;
  const headers = RESPONSE_HEADERS.flatMap((name): [string, string][] => {
    const value = xhr.getResponseHeader(name);
    return value ? [[name, value]] : [];
  });
  return new Response(typeof body === "string" ? body : "", { headers });
}

/** An XMLHttpRequest can have parsed its JSON, and so lost the white space. */
function stableBody(text: string): string {
  return withoutTokens(JSON.stringify(parseJson(text)) ?? text);
}
