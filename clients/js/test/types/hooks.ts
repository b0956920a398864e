/** Generated references infer parameters and rows; plain names accept any. */

import { type ChannelRef, connect, type MutationRef, type QueryRef } from "@tidings/client";
import { createOfflineStore, type KeyValueStore, keyValueStorage } from "@tidings/client/persist";
import * as react from "@tidings/client/react";
import * as solid from "@tidings/client/solid";
import { webTransport } from "@tidings/client/webtransport";

interface Task {
  id: number;
  title: string;
}

const tasks = { name: "tasks" } as QueryRef<{ team: number }, Task>;
const add = { name: "add" } as MutationRef<Task>;
const board = { name: "board" } as ChannelRef<{ team: number }>;
declare const items: KeyValueStore;

export function useEverything(): void {
  connect(react.createStore({ WebSocket: webTransport({ timeoutMs: 500, retryAfterMs: 9_000 }) }));
  createOfflineStore({ storage: keyValueStorage(items) });
  react.useMutationQueue().pending[0]?.queuedAt satisfies number | undefined;
  react.useQuery(tasks, { team: 1 }).rows satisfies readonly Task[];
  react.useQuery<Task>("tasks", { any: true }).rows satisfies readonly Task[];
  solid.useQuery(tasks, () => ({ team: 1 }))().rows satisfies readonly Task[];
  const channel = react.useChannel(board, { team: 1 }, { last: 20, minGapMs: 50 });
  channel.events.some(({ member }) => member === channel.self);
  channel.users.some(({ actor, connections }) => actor.length + connections > channel.totalUsers);
  channel.publish("moved", null, { echo: false });
  react.useMutation("add").mutate({ any: true });
  const { mutate } = react.useMutation(add, {
    local: (tx, task) => tx.list(tasks).insert(task.id, task),
  });
  // @ts-expect-error: the title is missing
  mutate({ id: 1 });
  // @ts-expect-error: the team is a number
  react.useQuery(tasks, { team: "1" });
  // @ts-expect-error: the team is a number
  solid.useChannel(board, { team: "1" });
  // @ts-expect-error: a mutation is not a query
  react.useQuery(add);
}
