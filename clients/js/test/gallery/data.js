/** The records that every page of the gallery shows, and seeded writes to them. */

const WORDS = ["amber", "birch", "cedar", "delta", "ember", "fjord", "grove", "heath"];

export class Data {
  /** Shown beside each page's widget, which does not depend on it. */
  visits = 0;
  people = ["Ada", "Ben", "Cyd", "Dee"];
  rows = [];
  issue = { text: "First text", assignee: "Ada", version: 1 };
  #state;
  #lastId = 0;

  constructor(seed) {
    this.#state = seed;
    for (let count = 0; count < 6; count++) this.rows.push(this.newRow());
  }

  /** Chooses with a linear congruential generator. */
  pick(choices) {
    this.#state = (Math.imul(this.#state, 1664525) + 1013904223) >>> 0;
    return choices[(this.#state >>> 16) % choices.length];
  }

  word() {
    return this.pick(WORDS);
  }

  /** One of the first two rows, which even a paged list shows. */
  row() {
    return this.pick(this.rows.slice(0, 2));
  }

  newRow() {
    const id = ++this.#lastId;
    const title = `${id % 2 ? "odd" : "even"} ${this.word()} ${id}`;
    return { id, title, stock: this.pick([1, 2, 3, 4]) };
  }
}

export const WRITES = {
  visit(data) {
    data.visits++;
  },
  insert(data) {
    data.rows.splice(data.pick([0, 1]), 0, data.newRow());
  },
  removeFirst(data) {
    data.rows.shift();
  },
  rename(data) {
    data.row().title += ` ${data.word()}`;
  },
  lengthen(data) {
    data.row().title += ` ${data.word()}`.repeat(20);
  },
  restock(data) {
    for (const row of data.rows) row.stock += data.pick([1, 2, 3]);
  },
  edit(data) {
    data.issue.text += ` ${data.word()}`;
    data.issue.version++;
  },
  assign(data) {
    data.people.push(data.word());
    data.issue.assignee = "Dee";
    data.issue.version++;
  },
};
