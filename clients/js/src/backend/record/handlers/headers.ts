/** The rules for headers, which are the same for every kind of handler. */

/** As `Tidings-Skipped` names it in every language. */
export type Setting = "post_reads" | "routes";

export const RECORDING_HEADER = "Tidings-Recording";
export const WROTE_HEADER = "Tidings-Wrote";
const SKIPPED_HEADER = "Tidings-Skipped";
const REQUEST_HEADERS = "Tidings-Record, Tidings-Refetch";

/** Cookies' values by name. That of one which the response removes is empty. */
export type Cookies = ReadonlyMap<string, string>;

/** A 304 would leave the page with the ID of an earlier recording. */
export const CONDITIONAL_HEADERS = ["if-none-match", "if-modified-since"];

/**
 * What a wrapper within another one sends, and the outer one replaces. If the outer one works for
 * another request after all, the server reports this ID as expired, and the page refetches.
 */
export const NESTED = "nested";

export interface RequestHead {
  method?: string | undefined;
  headers: Pick<Headers, "get"> | Record<string, string | string[] | undefined>;
}

export type ResponseHeaders = Pick<Headers, "get" | "set" | "append" | "delete" | "getSetCookie">;

export function header({ headers }: RequestHead, name: string): string {
  const value = typeof headers.get === "function" ? headers.get(name) : Reflect.get(headers, name);
  return String(value ?? "");
}

export function hasWritingMethod({ method = "GET" }: Pick<RequestHead, "method">): boolean {
  return !["GET", "HEAD", "OPTIONS"].includes(method);
}

export function asksForRecording(request: RequestHead): boolean {
  const isRefetch = header(request, "tidings-refetch") === "1";
  const isExplicit =
    header(request, "tidings-record") === "1" || (isRefetch && replacedId(request) !== undefined);
  if (request.method === "POST") return isExplicit;
  return request.method === "GET" && (isExplicit || isRefetch);
}

/** The recording that a refetch claims to replace. */
export function replacedId(request: RequestHead): string | undefined {
  return /^[\w-]{2,128}$/.exec(header(request, "tidings-record"))?.[0];
}

export function asksForRefetch(request: RequestHead): boolean {
  return header(request, "tidings-refetch") === "1" && asksForRecording(request);
}

/** True for a CORS preflight that asks for one of our headers. */
export function isPreflight(request: RequestHead): boolean {
  const name = "access-control-request-headers";
  return request.method === "OPTIONS" && /\btidings-re/i.test(header(request, name));
}

export function allowRequestHeaders(headers: ResponseHeaders): void {
  if (!headers.get("Access-Control-Allow-Origin")) return;
  extend(headers, "Access-Control-Allow-Headers", REQUEST_HEADERS);
}

export function setRecording(headers: ResponseHeaders, id: string): void {
  headers.set(RECORDING_HEADER, id);
  extend(headers, "Access-Control-Expose-Headers", RECORDING_HEADER);
  extend(headers, "Vary", REQUEST_HEADERS);
}

/** It needs no `Vary`, since it is true for every client that a cache gives it to. */
export function setSkipped(headers: ResponseHeaders, setting: Setting): void {
  // A proxied response can have the recording of its origin.
  if (headers.get(RECORDING_HEADER)) return;
  headers.set(SKIPPED_HEADER, setting);
  extend(headers, "Access-Control-Expose-Headers", SKIPPED_HEADER);
}

export function preventCaching(headers: ResponseHeaders): void {
  headers.set("Cache-Control", "no-store");
  for (const name of ["Expires", "Surrogate-Control"]) headers.delete(name);
  for (const vendor of ["", "Cloudflare-", "Netlify-", "Vercel-"]) {
    headers.delete(`${vendor}CDN-Cache-Control`);
  }
}

export function extend(headers: ResponseHeaders, name: string, items: string): void {
  const value = headers.get(name);
  if (!value?.includes(items)) headers.set(name, value ? `${value}, ${items}` : items);
}
