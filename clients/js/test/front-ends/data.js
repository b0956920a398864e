/** The data layer of every application. Servers preload it, so that no bundler sees the driver. */

import { existsSync } from "node:fs";
import { instrument } from "@tidings/client/record";
import Database from "better-sqlite3";

const { DATABASE } = process.env;
const db = instrument(new Database(DATABASE));

/** The test creates this file to make a read throw, since a write would cause a refresh. */
function failIfAsked(name, id) {
  if (existsSync(`${DATABASE}.fault-${name}-${id}`)) throw new Error("the scenario's fault");
}

globalThis.data = {
  async team(id) {
    failIfAsked("team", id);
    return db.prepare("select name from teams where id = ?").get(Number(id));
  },
  async notes(id) {
    failIfAsked("notes", id);
    return db.prepare("select title from notes where team = ? order by id").all(Number(id));
  },
  async addNote(id) {
    db.prepare("insert into notes (team, title) values (?, 'added')").run(Number(id));
    return true;
  },
};
