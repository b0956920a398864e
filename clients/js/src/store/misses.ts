/** Warns of optimistic edits that match nothing. A production build omits this code. */

import type { Changes } from "../connection/declarations.js";
import { ofChannel } from "../connection/scope.js";
import { type Edit, type ListEditor, type Local, scopeOfList, type Transaction } from "./draft.js";
import { nameOf } from "./refs.js";
import type { Key, Row } from "./rows.js";

declare const process: { env: { NODE_ENV?: string } };

/** Returns a function that runs `local`, and in development checks the edits of its first run. */
export function withMissWarnings(local: (tx: Transaction) => void): Local {
  try {
    // Bundlers replace this expression.
    if (process.env.NODE_ENV !== "production") return checkFirstRun(local);
  } catch {
    // Without a bundler, a browser has no `process`.
  }
  return local;
}

function checkFirstRun(local: (tx: Transaction) => void): Local {
  let runs = 0;
  return (tx, edits) => local(runs++ === 0 ? checked(tx, edits) : tx);
}

/** `edits` is the array to which `tx` appends. */
function checked(tx: Transaction, edits: readonly Edit[]): Transaction {
  const check = (verb: string, name: string, key: Key, edit: () => void) => {
    const start = edits.length;
    edit();
    if (edits.slice(start).some(hasMatch)) return;
    console.warn(
      `tidings: the optimistic ${verb} of ${name} ${key} matches nothing. An edit needs the ` +
        "exact entity or table name, key and column names, and an open list that selects the " +
        "record's primary key. Rows that live() read while Tidings was down have no keys, so " +
        "they change only after the save.",
    );
  };
  const editor = <R>(scope: string, list: ListEditor<R>): ListEditor<R> => ({
    insert: (key, row, at) => check("insertion", scope, key, () => list.insert(key, row, at)),
    update: (key, changes) => check("update", scope, key, () => list.update(key, changes)),
    remove: (key) => check("removal", scope, key, () => list.remove(key)),
  });
  return {
    get: tx.get,
    update: (type, key, changes) =>
      check("update", type, key, () => tx.update(type, key, changes as Changes<Row>)),
    delete: (type, key) => check("removal", type, key, () => tx.delete(type, key)),
    list: (query, params) => editor(scopeOfList(query, params), tx.list(query, params)),
    channel: (channel, type, params) =>
      editor(ofChannel(nameOf(channel), params), tx.channel(channel, type, params)),
  };
}

/** True if an insertion has a list, a removal has its row, or an update has one of its columns. */
function hasMatch({ insert, base, row }: Edit): boolean {
  if (insert) return insert.known.length > 0;
  const columns = Object.keys({ ...row });
  return !!base && (columns.length === 0 || columns.some((column) => column in base));
}
