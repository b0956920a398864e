/** A region of the page that the server renders. */

import { describe, request } from "./api.js";
import { restoreImages } from "./attachments.js";
import { morph } from "./morph.js";

const RETRY_MS = 2000;
/** The delay before a pane that the link index had not caught up with is loaded again. */
const STALE_MS = 500;

/**
 * @typedef {object} Options
 * @property {() => URL} url
 * @property {(isNew: boolean) => void} [onRender]
 * @property {(element: Element) => void} [onChange]
 * @property {(message: string, status: number) => void} onError
 */

export class Pane {
  #element;
  #options;
  /** Cleared after an error, because only a rendering removes its message. */
  #etag = "";
  #isLoading = false;
  #isDue = false;
  /** The next response is another page, which replaces the content. */
  #isNew = false;
  /** Counts calls of `load`, so that the response to an earlier URL is dropped. */
  #generation = 0;
  #timer = 0;

  /**
   * @param {HTMLElement} element
   * @param {Options} options
   */
  constructor(element, options) {
    this.#element = element;
    this.#options = options;
    document.addEventListener("visibilitychange", () => this.#isDue && this.refresh());
  }

  /** Shows another page. */
  load() {
    this.#generation++;
    this.#isNew = true;
    this.#etag = "";
    this.refresh();
  }

  /** Updates the content in place. Calls during a request cause one more; a hidden tab waits. */
  async refresh() {
    this.#isDue = true;
    if (this.#isLoading || document.hidden) return;
    this.#isLoading = true;
    clearTimeout(this.#timer);
    let delay = 0;
    while (this.#isDue) {
      this.#isDue = false;
      delay = await this.#fetch().catch(() => {
        this.#etag = "";
        this.#options.onError("The server is unreachable.", 0);
        return RETRY_MS;
      });
    }
    this.#isLoading = false;
    if (delay) this.#timer = setTimeout(() => this.refresh(), delay);
  }

  /** Returns the delay after which to fetch again, or 0. */
  async #fetch() {
    const [url, generation] = [this.#options.url(), this.#generation];
    const headers = this.#etag ? { "if-none-match": this.#etag } : {};
    const response = await request(url, { headers });
    const isTemporary = response.status === 429 || response.status >= 500;
    const isHtml = response.headers.get("content-type")?.startsWith("text/html");
    if (response.status !== 304 && (!isHtml || (isTemporary && !this.#isNew))) {
      this.#etag = "";
      this.#options.onError(await describe(response), response.status);
      return isTemporary ? RETRY_MS : 0;
    }
    const html = await response.text();
    if (generation !== this.#generation) return 0;
    if (response.status !== 304) {
      this.#etag = response.headers.get("etag") ?? "";
      this.#show(parse(html, url));
    }
    if (isTemporary) return RETRY_MS;
    return this.#element.querySelector("[data-stale]") ? STALE_MS : 0;
  }

  /** @param {DocumentFragment} content */
  #show(content) {
    const isNew = this.#isNew;
    this.#isNew = false;
    if (isNew) this.#element.replaceChildren(content);
    else morph(this.#element, content, this.#options.onChange);
    this.#options.onRender?.(isNew);
  }
}

/**
 * @param {string} html
 * @param {URL} url Where it was loaded from.
 */
export function parse(html, url) {
  const template = document.createElement("template");
  template.innerHTML = html;
  resolveLinks(template.content, url);
  restoreImages(template.content, url);
  return template.content;
}

/**
 * Makes relative links absolute, because the page's URL changes while they are shown.
 * @param {ParentNode} root
 * @param {URL | string} url
 */
export function resolveLinks(root, url) {
  for (const link of root.querySelectorAll('a[href^="."], link[href^="."]:not([rel=stylesheet])')) {
    link.setAttribute("href", new URL(link.getAttribute("href") ?? "", url).href);
  }
}
