/** The page reads the projected table through a live query, and writes only to the event log. */

import type { QueryRef } from "@tidings/client";
import { EventLogError } from "@tidings/client/events";
import { useConnection, useQuery } from "@tidings/client/react";
import { useState } from "react";
import { log, ORDERS, type OrderEvent } from "./events";
import { OrderForm } from "./order-form";
import { type Order, OrderRow } from "./order-row";

const orders: QueryRef<object, Order> = { name: "orders" };

export function Orders() {
  const list = useQuery(orders);
  const { phase } = useConnection();
  const [failure, setFailure] = useState("");

  /** Appends the event unless the order has changed since `version`. Returns true on success. */
  async function append(id: string, version: number, event: OrderEvent): Promise<boolean> {
    setFailure("");
    try {
      const options = { expect: version, idempotencyKey: crypto.randomUUID() };
      await log.append(`${ORDERS}/${id}`, [event], options);
      return true;
    } catch (error) {
      setFailure(
        error instanceof EventLogError && error.code === "version-conflict"
          ? `The order has changed: it is at version ${error.members.currentVersion}, not ${version}.`
          : `Your change failed: ${(error as Error).message}`,
      );
      return false;
    }
  }

  return (
    <>
      <header>
        <h1>Orders</h1>
        <output className={phase}>{phase === "live" ? "Live" : "Not connected"}</output>
      </header>
      <OrderForm onPlace={(data) => append(crypto.randomUUID(), 0, { type: "placed", data })} />
      {failure && <p role="alert">{failure}</p>}
      {list.error && <p role="alert">Cannot load the orders: {list.error.message}</p>}
      <ul>
        {list.rows.map((order) => (
          <OrderRow
            key={order.id}
            order={order}
            onEvent={(event) => append(order.id, order.version, event)}
          />
        ))}
      </ul>
      {list.status !== "pending" && list.rows.length === 0 && <footer>No orders yet.</footer>}
    </>
  );
}
