import type { Details, OrderEvent, Status } from "./events";

export interface Order extends Details {
  id: string;
  status: Status;
  history: string;
  version: number;
}

/** What can happen next. The expected version ensures that the status is still the one shown. */
const ACTIONS: Record<Status, Record<string, OrderEvent>> = {
  placed: { Pay: { type: "paid" }, Cancel: { type: "cancelled" } },
  paid: { Ship: { type: "shipped" }, Cancel: { type: "cancelled" } },
  shipped: {},
  cancelled: {},
};

const money = new Intl.NumberFormat("en", { style: "currency", currency: "EUR" });

export function OrderRow({ order, onEvent }: { order: Order; onEvent(event: OrderEvent): void }) {
  return (
    <li>
      <div>
        <b>{order.item}</b>
        <small>{order.customer}</small>
      </div>
      <span className="price">{money.format(order.cents / 100)}</span>
      <div>
        <span className={`status ${order.status}`}>{order.status}</span>
        <small>
          v{order.version}: {order.history.replaceAll(" ", " → ")}
        </small>
      </div>
      <div className="actions">
        {Object.entries(ACTIONS[order.status]).map(([label, event]) => (
          <button key={label} type="button" onClick={() => onEvent(event)}>
            {label}
          </button>
        ))}
      </div>
    </li>
  );
}
