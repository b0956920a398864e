/** The page. The guide to streaming answers quotes this file. */

"use client";

import { useChat } from "@ai-sdk/react";

export function Chat({ id, saved }) {
  const { messages, status, sendMessage } = useChat({
    id,
    messages: saved,
    resume: saved.at(-1)?.role === "user",
  });
  const isBusy = status === "submitted" || status === "streaming";
  const isCut = (message) =>
    message.metadata?.complete === false && !(isBusy && message === messages.at(-1));
  const stop = () => fetch(`/api/chat/${id}/stream`, { method: "DELETE" });

  return (
    <main data-status={status}>
      {messages.map((message) => (
        <p key={message.id} className={message.role}>
          {message.parts.map((part) => part.text).join("")}
          {isCut(message) && <small>This answer is incomplete.</small>}
        </p>
      ))}
      <button type="button" id="ask" onClick={() => sendMessage({ text: "Why?" })}>
        Ask
      </button>
      <button type="button" id="stop" onClick={stop}>
        Stop
      </button>
    </main>
  );
}
