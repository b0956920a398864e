/** Keeps the recorded responses that the page has received, so that they can be compared. */

import { hasLastingChange } from "../reads/members.js";
import { type Observation, observeRequests } from "../reads/requests.js";
import { headersFor } from "../refetch/headers.js";
import { type Texts, textsOf } from "../refetch/texts.js";
import { isTemporary } from "../refetch/verdict.js";
import { type RequestHead, removeExpired } from "../refetch/write-guard.js";

/** The oldest are forgotten. A view with more requests than this is rare. */
const RESPONSES_MAX = 200;
/** A change within this time after the page's own write is probably in the page already. */
const OWN_WRITE_MS = 5000;
/** Most proxies give up on a response after this time. */
const PENDING_WRITE_MAX_MS = 60_000;

export interface Loaded {
  method: string;
  url: URL;
  headers: Headers;
  body: string | null;
  /** The page's route when it next came to rest. A router can read before it changes the URL. */
  route?: string;
  /** The recording of the latest response. */
  id: string | null;
  /** The latest response. It is empty once the request is refused. */
  text: string;
  texts: Texts;
  /** The texts of the last response that the page agreed with. */
  agreed: Texts;
  /** True if only we have seen a change, and the page's own writes cannot explain it. */
  hasUnseenChange: boolean;
  /** Set while a request is in flight, to its sender. */
  sender?: "page" | "fallback" | undefined;
}

/** By method, URL and body. The one that the page has received last comes last. */
export const responses = new Map<string, Loaded>();
/** Called when a request has ended. */
export const listeners = new Set<() => void>();
export const activity = {
  /** When the page's last write ended. */
  wroteAt: -Infinity,
  /** True during a refresh, whose response a component may ignore. */
  isRefreshing: false,
};

/** Until when each of the reader's writes counts as pending. */
const pendingWrites = new Map<unknown, number>();

/** True while a write of the reader awaits its response. It can have been committed already. */
export function hasPendingWrite(): boolean {
  return removeExpired(pendingWrites).size > 0;
}

export function watchResponses(): void {
  observeRequests(observe);
}

function observe([method, href, ownHeaders]: RequestHead, sent: unknown): Observation {
  const url = new URL(href, document.baseURI);
  const headers = new Headers([...ownHeaders].filter(([name]) => !name.startsWith("tidings-")));
  const body = typeof sent === "string" ? sent : null;
  const target = `${[method, url, body]}`;
  const previous = responses.get(target);
  if (previous?.sender === "fallback") return { end: () => undefined };
  if (previous) previous.sender = "page";
  const { isRefreshing } = activity;
  const isWrite = method !== "GET" && !ownHeaders.has("Tidings-Record") && isApplications(url);
  // A long poll can be a POST too, and one is then always pending.
  if (isWrite && navigator.userActivation?.isActive) {
    pendingWrites.set(headers, performance.now() + PENDING_WRITE_MAX_MS);
  }
  return {
    end(status, header, text) {
      pendingWrites.delete(headers);
      const id = header("Tidings-Recording");
      if (previous) previous.sender = undefined;
      if (!id && method !== "GET" && isApplications(url)) activity.wroteAt = performance.now();
      const isRepeatable = body !== null || !sent;
      if (id && text && status === 200 && isRepeatable) {
        const texts = textsOf(text);
        const agreed = isRefreshing && previous ? previous.agreed : texts;
        const request = { method, url, headers, body };
        remember(target, { ...request, id, text, texts, agreed, hasUnseenChange: false });
      }
      for (const listener of listeners) listener();
      return undefined;
    },
  };
}

/** False for analytics and other third parties. */
function isApplications({ origin }: URL): boolean {
  return [...responses.values()].some(({ url }) => url.origin === origin);
}

function remember(target: string, loaded: Loaded): void {
  responses.delete(target);
  responses.set(target, loaded);
  const [oldest = ""] = responses.keys();
  if (responses.size > RESPONSES_MAX) responses.delete(oldest);
}

/**
 * Repeats a read as part of a refresh, so that `connectPage` follows it and retries it. With
 * `isAnyChangeShown`, a change counts even if no text in the page proves it.
 */
export async function repeat(loaded: Loaded, isAnyChangeShown: boolean): Promise<void> {
  const { id, text } = await send(loaded, {});
  const before = loaded.text;
  Object.assign(loaded, { id, text, texts: textsOf(text) });
  const mayBeOwn = hasPendingWrite() || performance.now() - activity.wroteAt < OWN_WRITE_MS;
  if (!isAnyChangeShown || mayBeOwn || loaded.hasUnseenChange) return;
  if (!hasLastingChange(before, text)) return;
  const again = await probe(loaded).catch(() => text);
  loaded.hasUnseenChange = hasLastingChange(before, text, again);
}

/** Repeats a read without following it. */
export async function probe(loaded: Loaded): Promise<string> {
  const { text } = await send(loaded, headersFor(true));
  return text;
}

/** Throws during an outage. */
async function send(
  loaded: Loaded,
  added: Record<string, string>,
): Promise<Pick<Loaded, "id" | "text">> {
  const { method, url, body } = loaded;
  const headers = [...loaded.headers, ...Object.entries(added)];
  loaded.sender = "fallback";
  try {
    const response = await fetch(url, { method, headers, body, cache: "no-store" });
    if (isTemporary(response.status)) throw new Error(`${url.pathname}: ${response.status}`);
    const text = response.ok ? await response.text() : "";
    return { id: response.headers.get("Tidings-Recording"), text };
  } finally {
    loaded.sender = undefined;
  }
}
