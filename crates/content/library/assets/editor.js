/**
 * The editor. A draft is its text and the version that it started from, and stays in the tab's
 * session storage until it is saved or discarded.
 *
 * The server renders the current version into the text area, where it is the `defaultValue` and
 * leaves an edited `value` alone. It also renders the conflict, if the draft's version is older.
 */

import { describe, request, ui, urlOf } from "./api.js";
import { morph } from "./morph.js";
import { parse } from "./pane.js";

const PREVIEW_DELAY_MS = 150;

/**
 * @typedef {object} Host
 * @property {() => void} refresh Renders the editor again.
 * @property {(url: URL) => void} navigate
 */

/**
 * @param {string} path
 * @returns {{ text: string, base: number } | null}
 */
export function storedDraft(path) {
  return JSON.parse(sessionStorage.getItem(draftKey(path)) ?? "null");
}

/** Includes the drafts of documents that the tab has navigated away from. */
export function hasStoredDrafts() {
  return Object.keys(sessionStorage).some((key) => key.startsWith("draft:"));
}

/** @param {string} path */
function draftKey(path) {
  return `draft:${urlOf("library", path).pathname}`;
}

export class Editor {
  #path;
  #host;
  #text = /** @type {HTMLTextAreaElement} */ (ui("text"));
  #draft;
  #message = "";
  #isBusy = false;
  #previewTimer = 0;
  #previews = 0;

  /**
   * @param {string} path
   * @param {Host} host
   */
  constructor(path, host) {
    this.#path = path;
    this.#host = host;
    this.#draft = storedDraft(path);
    this.#text.addEventListener("input", () => this.#setDraft(this.#text.value, this.base));
    if (this.#draft) {
      this.#text.value = this.#draft.text;
      host.refresh();
    }
    this.#text.setSelectionRange(0, 0);
    this.#text.focus({ preventScroll: true });
  }

  /** The version that the text is based on; 0 for a new document. */
  get base() {
    return this.#draft?.base ?? this.#current;
  }

  get hasDraft() {
    return this.#draft !== null;
  }

  get path() {
    return this.#path;
  }

  get isOpen() {
    return this.#text.isConnected;
  }

  get #current() {
    return Number(this.#text.dataset.version);
  }

  /** Call after each rendering by the server. */
  update() {
    if (!this.#draft && this.#text.value !== this.#text.defaultValue) {
      this.#text.value = this.#text.defaultValue;
    }
    this.#setDraft(this.#text.value, this.base, this.#message);
  }

  /** @param {string} action The `data-action` of a button. */
  async run(action) {
    if (this.#isBusy) return;
    this.#isBusy = true;
    try {
      if (action === "save") await this.#save(this.base);
      if (action === "overwrite") await this.#save(this.#current);
      if (action === "merge") await this.#merge();
      if (action === "discard" && confirm("Discard your draft?")) {
        this.#replace(this.#text.defaultValue, this.#current, "");
      }
    } catch {
      this.#report("The server is unreachable. Your draft is kept in this tab.");
    } finally {
      this.#isBusy = false;
    }
  }

  /** @param {number} expected */
  async #save(expected) {
    const text = this.#text.value;
    if (text === "") return this.#report("A document cannot be empty.");
    const url = urlOf("v1/documents", this.#path);
    url.searchParams.set("expect", String(expected));
    // A version has only the metadata that is sent with it.
    /** @type {Record<string, string>} */
    const headers = {};
    for (const { name, value } of ui("metadata").querySelectorAll("input")) {
      headers[`tidings-meta-${name}`] = encodeURIComponent(value);
    }
    const body = "crlf" in this.#text.dataset ? text.replaceAll("\n", "\r\n") : text;
    const response = await request(url, { method: "PUT", headers, body });
    if (response.status === 412) {
      this.#report("Not saved: the document has changed.");
      return this.#host.refresh();
    }
    if (!response.ok) return this.#report(`Not saved: ${await describe(response)}`);
    const { version } = await response.json();
    if (this.#text.value !== text) return this.#replace(this.#text.value, version, "");
    this.#draft = null;
    sessionStorage.removeItem(draftKey(this.#path));
    if (this.isOpen) this.#host.navigate(urlOf("library", this.#path));
  }

  async #merge() {
    const [body, version] = [this.#text.value, this.#current];
    const url = urlOf("library", this.#path);
    url.search = `?base=${this.base}&version=${version}`;
    const response = await request(url, { method: "POST", body });
    if (!response.ok) return this.#report(`Not merged: ${await describe(response)}`);
    const merged = await response.text();
    if (this.#text.value !== body) return;
    const next = /^<{7} /m.test(merged) ? "Resolve the lines marked <<<<<<<" : "Review the result";
    this.#replace(merged, version, `Merged with version ${version}. ${next}, then save.`);
  }

  /**
   * @param {string} text
   * @param {number} base
   * @param {string} message
   */
  #replace(text, base, message) {
    this.#text.value = text;
    this.#setDraft(text, base, message);
    this.#host.refresh();
  }

  /**
   * @param {string} text
   * @param {number} base
   */
  #setDraft(text, base, message = "") {
    this.#draft = text === this.#text.defaultValue ? null : { text, base };
    this.#report(message);
    try {
      if (this.#draft) sessionStorage.setItem(draftKey(this.#path), JSON.stringify(this.#draft));
      else sessionStorage.removeItem(draftKey(this.#path));
    } catch {
      this.#report(`${message} The browser's storage is full: leaving would lose this draft.`);
    }
    clearTimeout(this.#previewTimer);
    this.#previewTimer = setTimeout(() => this.#preview().catch(() => {}), PREVIEW_DELAY_MS);
  }

  /** @param {string} message */
  #report(message) {
    this.#message = message;
    if (!this.isOpen) return;
    ui("message").textContent = message || (this.#draft ? "Unsaved draft" : "");
    ui("message").classList.toggle("important", message !== "");
    ui("discard").hidden = !this.#draft;
    const conflict = document.getElementById("ui:conflict");
    if (conflict) conflict.hidden = this.base === this.#current;
  }

  async #preview() {
    if (!this.isOpen) return;
    const [url, number] = [urlOf("library", this.#path), ++this.#previews];
    const response = await request(url, { method: "POST", body: this.#text.value });
    const html = await response.text();
    if (response.ok && this.isOpen && number === this.#previews) {
      morph(ui("preview"), parse(html, url));
    }
  }
}
