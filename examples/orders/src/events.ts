/** The events of an order, shared by the page and the projector. */

import { connectEventLog } from "@tidings/client/events";

/** Each order is the aggregate `shop/orders/ID`. */
export const ORDERS = "shop/orders";

export const STATUSES = ["placed", "paid", "shipped", "cancelled"] as const;

export type Status = (typeof STATUSES)[number];

export interface Details {
  customer: string;
  item: string;
  cents: number;
}

export type OrderEvent = { type: "placed"; data: Details } | { type: Exclude<Status, "placed"> };

export const log = connectEventLog<OrderEvent>({ url: TIDINGS_URL });
