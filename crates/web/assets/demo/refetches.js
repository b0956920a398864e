/** Shows why each user's page was last fetched. The causes are those of the console. */

import { urlOf } from "../console/api.js";
import { badge, element, link, prose, table, update } from "../console/dom.js";
import { duration } from "../console/format.js";

/** @import { Cause } from "../console/api.js" */
/** @typedef {{ user: string, route: string }} Page */
/** @typedef {{ signal: string, why: string, queries: string[] }} Fetch */

/** @type {Record<string, string>} */
const REASONS = {
  changed: "A write changed a result",
  unsure: "Tidings could not rule out a change, as when it first follows a table",
  expired: "Its recording had expired, as after a restart",
};

const PACING =
  "After five refetches in quick succession, a page refetches every 3 s, to spare your application.";

/** An update has waited for its turn if it follows this many refetches, and takes this long. */
const BURST = 5;
const WAITED_MS = 1000;

/** @param {Cause} cause */
function written({ table, columns }) {
  if (!table) return [];
  if (columns.length === 0) return [`rows of \`${table}\``];
  return columns.map((column) => `\`${table}.${column}\``);
}

export class Refetches {
  /** @type {Map<Page, Fetch>} */
  #fetches = new Map();
  /** @type {Map<Page, Fetch>} The refetch that each page has started last. */
  #started = new Map();
  /** @type {{ page: Page, at: number } | undefined} The last click, until an outside write. */
  #click;
  #title = "Tick a task, or click a name to reassign it.";
  #elapsedMs = Number.NaN;
  /** @type {Map<Page, number>} The refetches of each page since it was loaded. */
  #counts = new Map();
  #isPaced = false;
  #card;

  /** @param {HTMLElement} card */
  constructor(card) {
    this.#card = card;
  }

  /** @param {Page} page */
  add(page) {
    this.#set(page, {
      signal: "",
      why: "First view. Tidings follows its three queries",
      queries: [],
    });
  }

  /**
   * @param {Page} page
   * @param {string} action
   */
  showClick(page, action) {
    this.#click = { page, at: performance.now() };
    this.#title = `${page.user} ${action}`;
    this.#elapsedMs = Number.NaN;
    this.#render();
  }

  /**
   * @param {Page} page
   * @param {string[]} queries Those whose results differ.
   */
  showLoad(page, queries) {
    this.#counts.delete(page);
    this.#set(page, { signal: "", why: "Its own form redirected to it", queries });
  }

  /**
   * @param {Page} page
   * @param {string} signal
   * @param {Promise<Cause[]>} causes
   */
  async showSignal(page, signal, causes) {
    this.#counts.set(page, (this.#counts.get(page) ?? 0) + 1);
    const fetch = { signal, why: REASONS[signal] ?? signal, queries: [] };
    this.#started.set(page, fetch);
    // A refetch that finds nothing new must not replace the explanation of an update.
    if (this.#fetches.get(page)?.queries.length === 0) this.#set(page, fetch);
    const counted = await causes;
    const names = [...new Set(counted.flatMap(written))].join(" and ");
    if (signal === "changed" && names) fetch.why = `A write changed ${names}`;
    this.#render();
  }

  /**
   * @param {Page} page
   * @param {string[]} queries Those whose results differ.
   */
  showUpdate(page, queries) {
    const fetch = this.#started.get(page);
    if (fetch) this.#fetches.set(page, Object.assign(fetch, { queries }));
    // A page shows its own write after the redirect, so only another write can update it.
    if (!this.#click || this.#click.page === page) {
      this.#click = undefined;
      this.#title = "A write from outside this page";
      this.#elapsedMs = Number.NaN;
    } else if (Number.isNaN(this.#elapsedMs)) {
      this.#elapsedMs = performance.now() - this.#click.at;
    }
    this.#isPaced = this.#elapsedMs > WAITED_MS && (this.#counts.get(page) ?? 0) > BURST;
    for (const block of document.querySelectorAll("#code pre")) {
      block.classList.toggle("read", queries.includes(block.id.replace("code-", "")));
    }
    this.#render();
  }

  /**
   * @param {Page} page
   * @param {Fetch} fetch
   */
  #set(page, fetch) {
    this.#fetches.set(page, fetch);
    this.#render();
  }

  #render() {
    const elapsed = element("b", "", duration(Math.round(this.#elapsedMs) / 1000));
    const time = this.#elapsedMs >= 0 && element("span", "", elapsed, " from click to update");
    const summary = element("p", { role: "status" }, element("span", "", this.#title), time);
    const rows = Array.from(this.#fetches, ([{ user, route }, { signal, why, queries }]) => [
      link(urlOf("console/pages", { name: route }), `${user}’s`),
      badge(signal === "changed" ? "good" : "plain", signal || "none"),
      prose(why),
      queries.length > 0 ? element("code", "", queries.join(", ")) : "–",
    ]);
    update(
      this.#card,
      element("header", "", element("h2", "", "Why each page refetched"), summary),
      table([["Page"], ["Signal"], ["Cause"], ["New results"]], rows),
      this.#isPaced && prose(PACING, "soft"),
    );
  }
}
