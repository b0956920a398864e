/**
 * Keeps the `orders` table equal to the event log. Each step commits together with its checkpoint,
 * so a crash at any point neither loses an event nor applies one twice. A step is applied only if it
 * starts from the stored checkpoint, so several projectors can run at once.
 */

import { DatabaseSync } from "node:sqlite";
import { TidingsError } from "@tidings/client";
import type { LogEntry, Step } from "@tidings/client/events";
import { log, ORDERS, type OrderEvent, STATUSES } from "./events";

const db = new DatabaseSync(DATABASE_PATH, { timeout: 10_000 });
const insert = db.prepare(`
  insert into orders (id, customer, item, cents, placed_at) values (?, ?, ?, ?, ?)
  on conflict do nothing`);
const setStatus = db.prepare(`
  update orders set status = :status, history = ltrim(history || ' ' || :status) where id = :id`);
const setVersion = db.prepare("update orders set version = ? where id = ?");
const remove = db.prepare("delete from orders where id = ?");
const loadCheckpoint = db.prepare("select position from checkpoint");
const moveCheckpoint = db.prepare("update checkpoint set position = ? where position = ?");

/** The log accepts any JSON. An event that threw here would stop the projector at every start. */
function isValid(event: OrderEvent): boolean {
  if (event.type !== "placed") return STATUSES.includes(event.type);
  const { customer, item, cents } = event.data ?? {};
  return typeof customer === "string" && typeof item === "string" && Number.isSafeInteger(cents);
}

function apply(entry: LogEntry<OrderEvent>): void {
  const id = entry.name.slice(`${ORDERS}/`.length);
  if (entry.op === "delete") remove.run(id);
  if (entry.op !== "write") return;
  for (const event of entry.events) {
    if (!isValid(event)) {
      console.warn(`Skipped an invalid event in version ${entry.version} of ${entry.name}.`);
      continue;
    }
    if (event.type === "placed") {
      insert.run(id, event.data.customer, event.data.item, event.data.cents, entry.at);
    }
    setStatus.run({ id, status: event.type });
  }
  setVersion.run(entry.version, id);
}

/** Returns false, and changes nothing, if another projector has moved the checkpoint. */
function commit(step: Step<OrderEvent>): boolean {
  db.exec("begin immediate");
  const isNext = moveCheckpoint.run(step.checkpoint, step.previous).changes > 0;
  if (isNext) for (const entry of step.entries) apply(entry);
  db.exec("commit");
  return isNext;
}

async function follow(): Promise<void> {
  const steps = log.project(ORDERS, {
    checkpoint: loadCheckpoint.get()?.position as string | null | undefined,
    // The events of a deleted order are omitted, and the table needs none of them.
    warnOmitted: false,
    onInterrupted: (error) => console.warn(`The projector is reconnecting: ${error.message}`),
  });
  for await (const step of steps) {
    if (!commit(step)) return;
  }
}

while (true) {
  try {
    await follow();
  } catch (error) {
    // A projection that cannot open throws, also during an outage.
    if (!(error instanceof TidingsError && error.retry)) throw error;
    console.warn(`The projector is waiting for the server: ${error.message}`);
    await new Promise((resolve) => setTimeout(resolve, 1_000));
  }
}
