/** The Vue and Svelte bindings infer parameters and rows, through refs and getters. */

import type { ChannelRef, MutationRef, QueryRef } from "@tidings/client";
import type { LiveQuery, PreloadedQuery } from "@tidings/client/store";
import * as svelte from "@tidings/client/svelte";
import * as vue from "@tidings/client/vue";
import { get } from "svelte/store";
import { createApp, ref, shallowRef } from "vue";

interface Task {
  id: number;
  title: string;
}

const tasks = { name: "tasks" } as QueryRef<{ team: number }, Task>;
const paged = { name: "paged" } as QueryRef<{ team: number; limit: number }, Task>;
const add = { name: "add" } as MutationRef<Task>;
const board = { name: "board" } as ChannelRef<{ team: number }>;
declare const handle: LiveQuery<Task>;
declare const preloaded: PreloadedQuery<Task>;
declare function rename(params: { title: string }): Promise<number>;

export async function useVue(): Promise<void> {
  createApp({}).provide(vue.storeKey, vue.createStore());
  const { rows, refetch } = vue.useQuery(tasks, { team: ref(1) }, { enabled: ref(true) });
  rows.value satisfies readonly Task[];
  refetch();
  vue.useQuery(tasks, ref({ team: 1 })).rows.value satisfies readonly Task[];
  vue.useQuery<Task>("tasks", () => ({ any: true })).rows.value satisfies readonly Task[];
  vue.useQuery(shallowRef(handle), { renew: async () => handle }).rows
    .value satisfies readonly Task[];
  vue.useQuery(() => preloaded, { keepPrevious: true }).rows.value satisfies readonly Task[];
  vue.usePages(paged, { team: 1 }, { by: ["id"] }).hasMore.value satisfies boolean;
  vue.usePages(handle, { by: ["id"], load: async (range) => (range.limit ? handle : null) });
  vue.useRecord<Task>("task", ref(1)).value satisfies Task | undefined;
  vue.useChannel(board, { team: 1 }, { onEvent: (notice) => notice.event }).publish("moved");
  vue.useMutation(add).error.value?.code satisfies string | undefined;
  (await vue.useMutation(rename).mutate({ title: "" })).result satisfies number;
  // @ts-expect-error: the team is a number
  vue.useQuery(tasks, { team: ref("1") });
  // @ts-expect-error: the title is missing
  vue.useMutation(add).mutate({ id: 1 });
  // @ts-expect-error: results are read-only
  rows.value = [];
}

export async function useSvelte(): Promise<void> {
  svelte.setStore(svelte.createStore());
  get(svelte.useQuery(tasks, () => ({ team: 1 }))).rows satisfies readonly Task[];
  get(svelte.useQuery(() => handle, { renew: async () => handle })).rows satisfies readonly Task[];
  get(svelte.useQuery(preloaded, { keepPrevious: true })).rows satisfies readonly Task[];
  get(svelte.usePages(paged, { team: 1 }, { by: ["id"] })).hasMore satisfies boolean;
  get(svelte.useRecord<Task>("task", () => 1)) satisfies Task | undefined;
  (await get(svelte.useMutation(rename)).mutate({ title: "" })).result satisfies number;
  // @ts-expect-error: the team is a number
  svelte.useChannel(board, () => ({ team: "1" }));
  // @ts-expect-error: the title is missing
  get(svelte.useMutation(add)).mutate({ id: 1 });
}
