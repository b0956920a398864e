/** The board's queries, and its mutations with their optimistic updates. */

import type { QueryRef, TidingsError } from "@tidings/client";
import { type Transaction, useMutation } from "@tidings/client/react";

export interface Task {
  id: string;
  title: string;
  status: string;
  rank: number;
  votes: number;
}

export const tasks: QueryRef<object, Task> = { name: "tasks" };
export const totals: QueryRef<object, { status: string; tasks: number }> = { name: "totals" };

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

export function useActions(onError: (error: TidingsError) => void) {
  return {
    add: useAction<Omit<Task, "votes">>("add_task", onError, (tx, task) => {
      tx.list(tasks).insert(task.id, { ...task, votes: 0 }, byRank);
    }),
    move: useAction<Pick<Task, "id" | "status" | "rank">>("move_task", onError, (tx, move) => {
      const task = tx.get<Task>("task", move.id);
      if (task) tx.list(tasks).insert(task.id, { ...task, ...move }, byRank);
    }),
    rename: useAction<Pick<Task, "id" | "title">>("rename_task", onError, (tx, { id, title }) => {
      tx.update("task", id, { title });
    }),
    vote: useAction<Pick<Task, "id">>("vote", onError, (tx, { id }) => {
      tx.update<Task>("task", id, (task) => ({ votes: task.votes + 1 }));
    }),
    remove: useAction<Pick<Task, "id">>("delete_task", onError, (tx, { id }) => {
      tx.delete("task", id);
    }),
  };
}

function useAction<P>(
  name: string,
  onError: (error: TidingsError) => void,
  local: (tx: Transaction, params: P) => void,
): (params: P) => void {
  const { mutate } = useMutation(name, { local });
  return (params) => mutate(params).catch(onError);
}
