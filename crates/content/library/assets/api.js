/** Requests to the server, with the token that the server's other pages also use. */

/** The root of the API, with a trailing slash. */
export const BASE = new URL("../", import.meta.url);

/** A request on a dead connection would otherwise block its pane, or the editor, indefinitely. */
const TIMEOUT_MS = 30_000;

export function token() {
  return sessionStorage.getItem("token") ?? "";
}

/**
 * @param {URL} url
 * @param {{ method?: string, body?: string, headers?: Record<string, string> }} options
 */
export function request(url, options = {}) {
  const headers = { ...options.headers };
  if (token()) headers.authorization = `Bearer ${token()}`;
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  return fetch(url, { ...options, headers, signal, cache: "no-store" });
}

/**
 * Describes an error response of the API.
 * @param {Response} response
 * @returns {Promise<string>}
 */
export async function describe(response) {
  const { error } = await response.json().catch(() => ({}));
  return error ? `${error.message}: ${error.detail ?? error.fix}` : `HTTP ${response.status}`;
}

/**
 * The URL of a document below a route such as `library`.
 * @param {string} route
 * @param {string} path
 */
export function urlOf(route, path) {
  return new URL(route + path.split("/").map(encodeURIComponent).join("/"), BASE);
}

/**
 * Finds an element of the page. Documents cannot contain an id that starts with `ui:`.
 * @param {string} name
 */
export function ui(name) {
  return /** @type {HTMLElement} */ (document.getElementById(`ui:${name}`));
}
