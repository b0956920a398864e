/** The page: `useChat`, with the routes of `views.py`. */

import { useChat } from "@ai-sdk/react";
import { APICallError, DefaultChatTransport, type UIMessage } from "ai";
import { useEffect, useState } from "react";
import { createRoot } from "react-dom/client";

const RETRY_DELAY_MS = 1000;
const NOTES = { streaming: "", done: "", stopped: "Stopped", failed: "This answer failed." };

type Message = UIMessage<{ state?: keyof typeof NOTES }>;

const root = document.getElementById("chat") as HTMLElement;
const saved: Message[] = JSON.parse(document.getElementById("messages")?.textContent ?? "[]");
const headers = { "X-CSRFToken": root.dataset.csrfToken ?? "" };

function Chat() {
  const [draft, setDraft] = useState("");
  const { messages, status, error, sendMessage, resumeStream } = useChat<Message>({
    messages: saved,
    resume: saved.at(-1)?.role === "user",
    transport: new DefaultChatTransport({
      headers,
      prepareSendMessagesRequest: ({ messages }) => ({ body: lastQuestion(messages) }),
      prepareReconnectToStreamRequest: (): { api: string } => ({ api: `${turnUrl}/stream` }),
    }),
  });
  const turnUrl = `/api/chat/${lastQuestion(messages).key}`;
  const isInterrupted = error !== undefined && isTransient(error);
  const isBusy = status === "submitted" || status === "streaming" || isInterrupted;

  // `useChat` does not reconnect by itself. Each failed attempt sets a new `error`.
  useEffect(() => {
    if (!error || !isTransient(error)) return;
    const timer = setTimeout(resumeStream, RETRY_DELAY_MS);
    return () => clearTimeout(timer);
  }, [error, resumeStream]);

  function send() {
    if (isBusy || !draft.trim()) return;
    sendMessage({ text: draft });
    setDraft("");
  }

  // The `stop` of `useChat` would only disconnect this page, as a reload does.
  function stop() {
    fetch(`${turnUrl}/stop`, { method: "POST", headers });
  }

  return (
    <>
      <div className="scroller">
        <ol>
          {messages.map((message) => (
            <li key={message.id} className={message.role} data-state={message.metadata?.state}>
              <Text text={textOf(message)} />
              <small>{NOTES[message.metadata?.state ?? "done"]}</small>
            </li>
          ))}
        </ol>
      </div>
      {error && (
        <p role="alert">
          {isInterrupted ? "Reconnecting…" : "The request failed. Reload the page, and try again."}
        </p>
      )}
      <form action={send}>
        <input
          aria-label="Question"
          placeholder="Ask anything"
          maxLength={10_000}
          value={draft}
          onChange={(event) => setDraft(event.target.value)}
        />
        {isBusy ? (
          <button key="stop" type="button" className="quiet" onClick={stop}>
            Stop
          </button>
        ) : (
          <button type="submit">Send</button>
        )}
      </form>
    </>
  );
}

/** Keeps the words on the page when a message becomes empty: a killed producer has saved none. */
function Text({ text }: { text: string }) {
  const [shown, setShown] = useState(text);
  if (text && text !== shown) setShown(text);
  return <p>{shown}</p>;
}

function lastQuestion(messages: Message[]) {
  const message = messages.findLast(({ role }) => role === "user");
  return { key: message?.id, question: message && textOf(message) };
}

function textOf(message: Message): string {
  return message.parts.map((part) => (part.type === "text" ? part.text : "")).join("");
}

/** True for a broken connection or a 5xx response. */
function isTransient(error: Error): boolean {
  return APICallError.isInstance(error) ? error.isRetryable : error instanceof TypeError;
}

createRoot(root).render(<Chat />);
