/** Mistakes that the output of `tidings types` reveals, beside the correct form of each. */

import type { Client } from "@tidings/client";
import * as react from "@tidings/client/react";
import * as solid from "@tidings/client/solid";
import * as svelte from "@tidings/client/svelte";
import * as vue from "@tidings/client/vue";
import { get } from "svelte/store";
import { channels, mutations } from "./tidings.gen.js";

// SQLite has no enums. This is what `tidings types` prints for one on Postgres or MySQL.
declare module "@tidings/client" {
  interface Entities {
    ticket: { id: number; status: "open" | "passed"; visits: number };
  }
}

export function edit(tx: react.Transaction): void {
  tx.update("task", 1, ({ votes }) => ({ votes: votes + 1 }));
  tx.update("projects", 1, ({ stars }) => ({ stars: stars + 1 }));
  // @ts-expect-error: not an entity
  tx.update("taks", 1, { done: true });
  // @ts-expect-error: the table's name, in place of the entity's
  tx.delete("tasks", 1);
  // @ts-expect-error: not an entity
  tx.get("taks", 1);
  // @ts-expect-error: not an entity
  tx.channel(channels.room, "taks");
  // @ts-expect-error: not a column
  tx.update("task", 1, { dnoe: 5 });
  // @ts-expect-error: not a column
  tx.update("task", 1, () => ({ dnoe: 5 }));
  // @ts-expect-error: not a boolean
  tx.update("task", 1, { done: "yes" });
  // @ts-expect-error: not a value of the enum
  tx.update("ticket", 1, (row) => ({ ...row, status: "pased" }));
}

export function useRecords(store: react.Store): void {
  store.record("task", 1).get()?.title.length;
  react.useRecord("task", 1)?.title.length;
  solid.useRecord("task", () => 1)()?.title.length;
  vue.useRecord("task", 1).value?.title.length;
  get(svelte.useRecord("task", 1))?.title.length;
  // @ts-expect-error: the record may come from `titles`, which lacks the column
  react.useRecord("task", 1)?.votes.toFixed();
  // @ts-expect-error: not an entity
  store.record("taks", 1);
  // @ts-expect-error: not an entity
  react.useRecord("taks", 1);
  // @ts-expect-error: not an entity
  solid.useRecord("taks", 1);
  // @ts-expect-error: not an entity
  vue.useRecord("taks", 1);
  // @ts-expect-error: not an entity
  svelte.useRecord("taks", 1);
}

export function useEvents(client: Client, store: react.Store): void {
  const params = { name: "tea", floor: 1 };
  const rooms = [
    client.channel("room", params),
    store.channel(channels.room, params).get(),
    react.useChannel("room", params),
    react.useChannel(channels.room, params),
    solid.useChannel(channels.room, params)(),
    vue.useChannel(channels.room, params),
    get(svelte.useChannel(channels.room, params)),
  ] as const;
  for (const room of rooms) room.publish("typing");
  // @ts-expect-error: not an event
  rooms[0].publish("tpying");
  // @ts-expect-error: not an event
  rooms[1].publish("tpying");
  // @ts-expect-error: not an event
  rooms[2].publish("tpying");
  // @ts-expect-error: not an event
  rooms[3].publish("tpying");
  // @ts-expect-error: not an event
  rooms[4].publish("tpying");
  // @ts-expect-error: not an event
  rooms[5].publish("tpying");
  // @ts-expect-error: not an event
  rooms[6].publish("tpying");
  // @ts-expect-error: another channel's event
  react.useChannel(channels.lobby).publish("typing");
  // @ts-expect-error: the floor is a number
  react.useChannel(channels.room, { name: "tea", floor: "1" });
}

export function finish(store: react.Store): void {
  store.mutate(mutations.finish, { id: 1, team: "tea", floor: 1 });
  // @ts-expect-error: the channel declares a string
  store.mutate(mutations.finish, { id: 1, team: {}, floor: 1 });
  // @ts-expect-error: the channel declares an integer
  store.mutate(mutations.finish, { id: 1, team: "tea", floor: "first" });
}
