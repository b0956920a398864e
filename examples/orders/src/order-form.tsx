import { type SubmitEvent, useState } from "react";
import type { Details } from "./events";

export function OrderForm({ onPlace }: { onPlace(details: Details): Promise<boolean> }) {
  const [isSending, setSending] = useState(false);

  async function submit(event: SubmitEvent<HTMLFormElement>) {
    event.preventDefault();
    const form = event.currentTarget;
    const fields = new FormData(form);
    setSending(true);
    const isPlaced = await onPlace({
      customer: String(fields.get("customer")),
      item: String(fields.get("item")),
      cents: Math.round(Number(fields.get("price")) * 100),
    });
    setSending(false);
    if (isPlaced) form.reset();
  }

  return (
    <form onSubmit={submit}>
      <label>
        Customer <input name="customer" required maxLength={100} />
      </label>
      <label>
        Item <input name="item" required maxLength={100} />
      </label>
      <label>
        Price <input name="price" required type="number" min="0" max="1000000" step="0.01" />
      </label>
      <button type="submit" disabled={isSending}>
        Place order
      </button>
    </form>
  );
}
