/** Code that must compile both with the output of `tidings types` and without it. */

import type { Channel, ChannelRef, Client } from "@tidings/client";
import * as react from "@tidings/client/react";

interface Task {
  id: number;
  title: string;
  labels: string[];
}

export function edit(tx: react.Transaction, type: string, id: number): void {
  tx.update("task", id, { done: true, updated_at: "a column that no query selects" });
  tx.update<Task>("task", id, ({ labels }) => ({ labels: [...labels, "new"] }));
  tx.update("projects", id, { stars: 1 });
  tx.update("comments", id, { createdAt: new Date() });
  tx.update(type, id, { anything: 1 });
  tx.delete(type, id);
  const task: Task | undefined = tx.get("task", id);
  if (task) tx.channel("room", "task").insert(id, { ...task });
}

export function editEnum(tx: react.Transaction, id: number): void {
  tx.update("ticket", id, (row) => ({ status: row.visits ? "passed" : "open" }));
  tx.update("ticket", id, (row) => ({ ...row, status: "passed" }));
  tx.update("ticket", id, () => ({ status: "passed" }));
  tx.update("ticket", id, { status: "passed" });
  tx.update<{ status: "open" | "passed" }>("ticket", id, (row) => ({ ...row, status: "open" }));
}

export function editAny<R>(tx: react.Transaction, type: string, changes: Partial<R>): unknown {
  tx.update<R>(type, 1, changes);
  return tx.get<R>(type, 1) satisfies R | undefined;
}

export function useAll(client: Client, name: string, reference: ChannelRef): void {
  react.useRecord<Task>("task", 1)?.labels.join();
  const room: react.ChannelResult = react.useChannel("room", { name, floor: 1 });
  room.publish("anything");
  react.useChannel("room").publish(name);
  react.useChannel(name).publish("anything");
  react.useChannel(reference).publish("anything");
  const channel: Channel = client.channel("room");
  channel.publish("anything");
  client.channel<Task>("room").publish("typing");
}
