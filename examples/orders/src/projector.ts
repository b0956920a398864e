/**
 * Keeps the `orders` table equal to the event log. Each step commits together with its checkpoint,
 * so a crash at any point neither loses an event nor applies one twice.
 */

import { DatabaseSync } from "@photostructure/sqlite";
import type { LogEntry } from "@tidings/client/events";
import { log, ORDERS, type OrderEvent, STATUSES } from "./events";

const db = new DatabaseSync(DATABASE_PATH, { timeout: 10_000 });
const insert = db.prepare(`
  insert into orders (id, customer, item, cents, placed_at) values (?, ?, ?, ?, ?)
  on conflict do nothing`);
const setStatus = db.prepare(`
  update orders set status = :status, history = ltrim(history || ' ' || :status) where id = :id`);
const setVersion = db.prepare("update orders set version = ? where id = ?");
const remove = db.prepare("delete from orders where id = ?");
const saveCheckpoint = db.prepare("replace into checkpoint (id, position) values (1, ?)");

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

const steps = log.project(ORDERS, {
  checkpoint: db.prepare("select position from checkpoint").get()?.position,
  onInterrupted: (error) => console.warn(`The projector is reconnecting: ${error.message}`),
});

for await (const { entries, checkpoint } of steps) {
  db.exec("begin immediate");
  for (const entry of entries) apply(entry);
  saveCheckpoint.run(checkpoint);
  db.exec("commit");
}
