/**
 * Reads answers with the AI SDK and `openai`, for `sse_readers.py`. Each line of the input is a
 * call of `commands`, and gets one line of output.
 */

import { createInterface } from "node:readline";
import { AbstractChat, DefaultChatTransport } from "ai";
import OpenAI from "openai";

/** What `useChat` wraps, with plain state in place of React's. */
class Chat extends AbstractChat {
  constructor(options) {
    const state = {
      status: "ready",
      messages: [],
      pushMessage: (message) => state.messages.push(message),
      popMessage: () => state.messages.pop(),
      replaceMessage: (index, message) => state.messages.splice(index, 1, message),
      snapshot: (value) => structuredClone(value),
    };
    super({ ...options, state });
  }
}

const clients = {
  ai({ url, isFirst }) {
    const transport = new DefaultChatTransport({ api: `${url}/api/chat` });
    const chat = new Chat({ id: "chat", transport });
    const request = isFirst ? chat.sendMessage({ text: "Why?" }) : chat.resumeStream();
    const answers = () => chat.messages.filter(({ role }) => role === "assistant");
    return {
      ended: request.then(() => chat.error && Promise.reject(chat.error)),
      text: () =>
        answers()
          .flatMap(({ parts }) => parts.map(({ text }) => text))
          .join(""),
      leave: () => chat.stop(),
    };
  },

  "openai-node"({ url }) {
    const client = new OpenAI({ baseURL: url, apiKey: "dummy", maxRetries: 0 });
    const abort = new AbortController();
    let text = "";
    async function read() {
      const body = { model: "scripted", messages: [], stream: true };
      const chunks = await client.chat.completions.create(body, { signal: abort.signal });
      for await (const chunk of chunks) text += chunk.choices[0].delta.content ?? "";
    }
    return { ended: read(), text: () => text, leave: () => abort.abort() };
  },
};

const readers = [];

const commands = {
  open(client, options) {
    const reader = { ...clients[client](options), state: "open" };
    reader.ended.then(
      () => Object.assign(reader, { state: "done" }),
      (error) => Object.assign(reader, { state: "error", error: String(error) }),
    );
    return readers.push(reader) - 1;
  },
  view(index) {
    const { state, error, text } = readers[index];
    return { state, error, text: text() };
  },
  leave: (index) => readers[index].leave(),
};

for await (const line of createInterface({ input: process.stdin })) {
  const [name, ...parameters] = JSON.parse(line);
  console.log(JSON.stringify((await commands[name](...parameters)) ?? null));
}
