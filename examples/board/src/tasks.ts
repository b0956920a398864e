/** The board's queries, and its mutations with their optimistic updates. */

import type { QueryRef } from "@tidings/client";
import { type Transaction, useMutation } from "@tidings/client/react";

export interface Task {
  id: string;
  title: string;
  status: string;
  rank: number;
  votes: number;
}

const TEXT = { type: "string" };
const NUMBER = { type: "number" };

// `tidings types` generates references like these. With `columns`, the store withholds stored rows
// that an earlier version of a query has returned.
export const tasks: QueryRef<object, Task> = {
  name: "tasks",
  columns: { id: TEXT, title: TEXT, status: TEXT, rank: NUMBER, votes: NUMBER },
};
export const totals: QueryRef<object, { status: string; tasks: number }> = {
  name: "totals",
  columns: { status: TEXT, tasks: NUMBER },
};

export const COLUMNS = [
  { status: "todo", name: "To do" },
  { status: "doing", name: "In progress" },
  { status: "done", name: "Done" },
];

const byRank = (a: Task, b: Task) => a.rank - b.rank;

/** The rank that puts a task at `index` among `others`. */
export function rankAt(others: readonly Task[], index: number): number {
  const before = others[Math.min(index, others.length) - 1];
  const after = others[index];
  if (before && after) return (before.rank + after.rank) / 2;
  return before ? before.rank + 1 : (after?.rank ?? 1) - 1;
}

export type Actions = ReturnType<typeof useActions>;

export function useActions() {
  return {
    add: useAction<Omit<Task, "votes">>("add_task", (tx, task) => {
      tx.list(tasks).insert(task.id, { ...task, votes: 0 }, byRank);
      count(tx, task.status, 1);
    }),
    move: useAction<Pick<Task, "id" | "status" | "rank">>("move_task", (tx, move) => {
      const task = tx.get<Task>("task", move.id);
      if (!task) return;
      tx.list(tasks).insert(task.id, { ...task, ...move }, byRank);
      count(tx, task.status, -1);
      count(tx, move.status, 1);
    }),
    rename: useAction<Pick<Task, "id" | "title">>("rename_task", (tx, { id, title }) => {
      tx.update("task", id, { title });
    }),
    vote: useAction<Pick<Task, "id">>("vote", (tx, { id }) => {
      tx.update<Task>("task", id, (task) => ({ votes: task.votes + 1 }));
    }),
    remove: useAction<Pick<Task, "id">>("delete_task", (tx, { id }) => {
      const task = tx.get<Task>("task", id);
      if (task) count(tx, task.status, -1);
      tx.delete("task", id);
    }),
  };
}

/** Changes a column's count. An empty column has no row to update. */
function count(tx: Transaction, status: string, change: number): void {
  const list = tx.list(totals);
  let isEmpty = true;
  list.update(status, (row) => {
    isEmpty = false;
    return { tasks: row.tasks + change };
  });
  if (isEmpty) list.insert(status, { status, tasks: change });
}

function useAction<P>(
  name: string,
  local: (tx: Transaction, params: P) => void,
): (params: P) => void {
  return useMutation(name, { local }).mutate;
}
