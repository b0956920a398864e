/**
 * Reads answers with other people's libraries, for `sse_readers.py`. Each line of the input is a
 * call of `commands`, and gets one line of output.
 */

import { createInterface } from "node:readline";
import { GoogleGenAI } from "@google/genai";
import { Client as LangGraph } from "@langchain/langgraph-sdk";
import { fetchEventSource } from "@microsoft/fetch-event-source";
import { fetchServerSentEvents } from "@tanstack/ai-client";
import { AbstractChat, DefaultChatTransport } from "ai";
import { EventSource } from "eventsource";
import OpenAI from "openai";

// Requests offer Chromium's encodings.
const { fetch: nodeFetch } = globalThis;
globalThis.fetch = (url, init) => {
  const headers = new Headers(init?.headers);
  headers.set("Accept-Encoding", "gzip, deflate, br, zstd");
  return nodeFetch(url, { ...init, headers });
};

/** A client whose `read` passes each token to its second argument. */
function collecting(read) {
  return ({ url }) => {
    let text = "";
    const ended = read(url, (token) => {
      text += token ?? "";
    });
    return { ended, text: () => text };
  };
}

/** Reads until `isEnd` is true of the source, at one of its errors. */
function eventSource(isEnd) {
  return collecting(async (url, add) => {
    const source = new EventSource(`${url}/stream`);
    const { promise, resolve } = Promise.withResolvers();
    source.onmessage = ({ data }) => add(JSON.parse(data));
    source.onerror = () => isEnd(source) && resolve();
    await promise;
    source.close();
  });
}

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

  "event-source-node": eventSource(() => true),
  reconnecting: eventSource((source) => source.readyState === EventSource.CLOSED),

  "fetch-event-source": collecting((url, add) => {
    globalThis.window = { clearTimeout };
    globalThis.document = new EventTarget();
    return fetchEventSource(`${url}/stream`, {
      method: "POST",
      fetch,
      onmessage: ({ data }) => data && add(JSON.parse(data)),
      onerror(error) {
        throw error;
      },
    }).finally(() => {
      // The other libraries would take this process for a browser.
      delete globalThis.window;
      delete globalThis.document;
    });
  }),

  "google-genai": collecting(async (baseUrl, add) => {
    const { models } = new GoogleGenAI({ apiKey: "dummy", httpOptions: { baseUrl } });
    const chunks = await models.generateContentStream({ model: "scripted", contents: "Why?" });
    for await (const chunk of chunks) add(chunk.text);
  }),

  handwritten: collecting(async (url, add) => {
    const response = await fetch(`${url}/stream`, { method: "POST" });
    for (const block of (await response.text()).split("\n\n")) {
      if (block.startsWith("data: ") && !block.includes("\n")) add(JSON.parse(block.slice(6)));
    }
  }),

  langgraph: collecting(async (apiUrl, add) => {
    const { runs } = new LangGraph({ apiUrl, apiKey: null, callerOptions: { maxRetries: 0 } });
    for await (const { data } of runs.stream(null, "agent")) add(data);
  }),

  "tanstack-ai": collecting(async (url, add) => {
    const run = { threadId: "1", runId: "1" };
    const chunks = fetchServerSentEvents(`${url}/chat`).connect([], {}, undefined, run);
    for await (const { delta } of chunks) add(delta);
  }),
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
