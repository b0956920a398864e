/** One user's view of the task list, with its own store and connection. */

import { createStore } from "../client.js";
import { BASE, describe } from "../console/api.js";
import { element, update } from "../console/dom.js";
import { assign, follow, list, mine, progress } from "./app.js";

/** @import { QueryResult, Row } from "../../../../clients/js/src/store.js" */
/** @import { Reads } from "./reads.js" */
/** @typedef {{ id: string, name: string }} User */

/** The names of the queries, which are those of their functions in `app.js`. */
export const QUERIES = /** @type {const} */ (["list", "mine", "progress"]);
const LOADERS = { list, mine, progress };

const HIGHLIGHT_MS = 1500;

/** @param {Element} target */
function flash(target) {
  target.animate([{ backgroundColor: "var(--flash)", offset: 0 }], HIGHLIGHT_MS);
}

/**
 * The number of rows that were added, changed or removed. A row keeps its identity until it changes.
 * @param {readonly Row[]} before
 * @param {readonly Row[]} after
 */
function countChanged(before, after) {
  const kept = after.filter((row) => before.includes(row)).length;
  return Math.max(before.length, after.length) - kept;
}

export class Pane {
  #user;
  #colleague;
  #reads;
  /** @type {Map<string, QueryResult>} */
  #results = new Map();
  /** @type {Map<unknown, { row: Row, line: HTMLLIElement }>} By the task's ID. */
  #lines = new Map();
  #list = element("ul", "tasks");
  #open = element("b", "mine", "–");
  #done = element("b", "progress", "–");
  #bar = element("progress", { value: 0, ariaLabel: "Share of tasks done" });
  #queryError = element("p", { className: "error", role: "alert" });
  #writeError = element("p", { className: "error", role: "alert" });
  #state = element("span", "state");
  #controls = element("fieldset", { disabled: true });

  /**
   * @param {User} user
   * @param {User} colleague
   * @param {Reads} reads
   */
  constructor(user, colleague, reads) {
    this.#user = user;
    this.#colleague = colleague;
    this.#reads = reads;
    // Over SSE, the two panes would take all six connections that a browser allows.
    this.store = createStore({ url: BASE, token: `dev-user:${user.id}`, transport: "socket" });
    const avatar = element("span", { className: "avatar", ariaHidden: "true" }, user.name[0]);
    const counts = element(
      "div",
      "counts",
      element("div", "", element("span", "", "My open tasks"), this.#open),
      element("div", "", element("span", "", "Done by the team"), this.#done, this.#bar),
    );
    this.#controls.append(counts, this.#queryError, this.#list, this.#writeError, this.#form());
    this.element = element(
      "section",
      { className: `pane ${user.id}`, ariaLabel: user.name },
      element("header", "", avatar, element("h2", "", `${user.name}’s browser`), this.#state),
      this.#controls,
    );
  }

  /** Subscribes to the queries that have no result yet. */
  async load() {
    for (const name of QUERIES.filter((query) => !this.#results.has(query))) {
      const load = () => LOADERS[name](this.#user.id);
      await follow(this.store, load, (result) => this.#show(name, result));
    }
  }

  /** @param {boolean} isLive */
  showState(isLive) {
    update(this.#state, isLive ? "live" : "offline");
    this.#state.classList.toggle("live", isLive);
    this.#controls.disabled = !isLive;
  }

  #form() {
    const input = element("input", {
      placeholder: "Add a task",
      ariaLabel: "Add a task",
      required: true,
      pattern: ".*\\S.*",
      maxLength: 200,
    });
    const form = element("form", "add", input, element("button", "", "Add"));
    form.onsubmit = (event) => {
      event.preventDefault();
      const task = { id: crypto.randomUUID(), title: input.value.trim() };
      this.#write("added a task", () => this.store.mutate("add_own_task", task));
      form.reset();
    };
    return form;
  }

  /**
   * @param {string} action
   * @param {() => Promise<unknown>} write
   */
  async #write(action, write) {
    update(this.#writeError);
    try {
      await this.#reads.measure(`${this.#user.name} ${action}`, write);
    } catch (error) {
      update(this.#writeError, describe(error));
    }
  }

  /**
   * @param {typeof QUERIES[number]} name
   * @param {QueryResult} result
   */
  #show(name, result) {
    const previous = this.#results.get(name);
    this.#results.set(name, result);
    const failed = [...this.#results.values()].find(({ status }) => status === "failed");
    update(this.#queryError, failed && describe(failed.error));
    const changed = previous ? countChanged(previous.rows, result.rows) : 0;
    if (name === "list") this.#showTasks(result.rows, changed > 0);
    else this.#showCount(name, result.rows[0] ?? {}, changed > 0);
    if (changed > 0) this.#reads.recordUpdate(this.#user.name, name, changed);
  }

  /**
   * @param {"mine" | "progress"} name
   * @param {Row} row
   * @param {boolean} isChanged
   */
  #showCount(name, { open, done, total }, isChanged) {
    if (name === "mine") update(this.#open, `${open ?? 0}`);
    else {
      update(this.#done, `${done ?? 0}`, element("small", "", ` of ${total ?? 0}`));
      this.#bar.value = Number(done) / Number(total) || 0;
    }
    const tile = (name === "mine" ? this.#open : this.#done).parentElement;
    if (isChanged && tile) flash(tile);
  }

  /**
   * Lines are changed in place, so that their buttons keep the focus.
   * @param {readonly Row[]} rows
   * @param {boolean} isChanged
   */
  #showTasks(rows, isChanged) {
    const previous = this.#lines;
    this.#lines = new Map(
      rows.map((row) => [row.id, { row, line: previous.get(row.id)?.line ?? element("li") }]),
    );
    for (const [id, { line }] of previous) if (!this.#lines.has(id)) line.remove();
    let next = this.#list.firstChild;
    for (const [id, { row, line }] of this.#lines) {
      if (line === next) next = next.nextSibling;
      else this.#list.insertBefore(line, next);
      if (previous.get(id)?.row === row) continue;
      this.#fill(line, row);
      if (isChanged) flash(line);
    }
  }

  /**
   * @param {HTMLLIElement} line
   * @param {Row} row
   */
  #fill(line, row) {
    const id = String(row.id);
    const title = String(row.title);
    const isDone = row.status === "done";
    const isMine = row.assignee === this.#user.id;
    const owner = String(row.name ?? row.assignee ?? "Nobody");
    const recipient = isMine ? this.#colleague : this.#user;
    const [check = element("button"), chip = element("button")] = line.querySelectorAll("button");
    if (!line.hasChildNodes()) line.append(check, chip);
    Object.assign(check, { className: "check", role: "checkbox", ariaChecked: `${isDone}`, title });
    update(check, element("span", "", title));
    check.onclick = () => {
      const change = { id, status: isDone ? "todo" : "done" };
      const action = isDone ? "reopened a task" : "finished a task";
      this.#write(action, () => this.store.mutate("set_status", change));
    };
    const user = [this.#user, this.#colleague].find((known) => known.id === row.assignee);
    chip.className = `chip ${user?.id ?? "nobody"}${isMine ? " own" : ""}`;
    chip.title = `Assign to ${recipient.name}`;
    chip.ariaLabel = `${owner}: assign “${title}” to ${recipient.name}`;
    update(chip, owner);
    chip.onclick = () => {
      const action = isMine ? `gave a task to ${recipient.name}` : "took a task";
      this.#write(action, () => assign(this.store, id, recipient.id));
    };
  }
}
