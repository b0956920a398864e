import { Suspense } from "react";
import { read, save } from "../../../database.js";

async function Message({ delayMs }) {
  const message = await read("message");
  if (message !== "none") {
    await new Promise((resolve) => setTimeout(resolve, delayMs));
    await save("seen", message);
  }
  return <p>inbox: {message}</p>;
}

/** With a delay, the write follows the response's first chunk. */
export default async function Inbox({ searchParams }) {
  const { delayMs = 0 } = await searchParams;
  return (
    <Suspense>
      <Message delayMs={Number(delayMs)} />
    </Suspense>
  );
}
