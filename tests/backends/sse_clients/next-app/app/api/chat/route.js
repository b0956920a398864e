/** Starts an answer. The guide to streaming answers quotes this file. */

import { openai } from "@ai-sdk/openai";
import { createPublisher } from "@tidings/client/server";
import {
  convertToModelMessages,
  createUIMessageStreamResponse,
  generateId,
  streamText,
  toUIMessageStream,
} from "ai";
import { findOwnChat } from "../../../chats.js";

const model = openai.chat("scripted");

export async function POST(request) {
  const { id, messages } = await request.json();
  const chat = await findOwnChat(request, id);
  const name = `answer-${crypto.randomUUID()}`;
  await createPublisher().createStream(name);
  await chat.update({ messages, streamName: name });
  const result = streamText({
    model,
    messages: await convertToModelMessages(messages),
    abortSignal: request.signal,
  });
  const stream = toUIMessageStream({
    stream: result.stream,
    originalMessages: messages,
    generateMessageId: generateId,
    messageMetadata({ part }) {
      if (part.type !== "start" && part.type !== "finish") return;
      return { complete: ["stop", "tool-calls"].includes(part.finishReason) };
    },
    onEnd: ({ messages }) => chat.update({ messages }, { where: { streamName: name } }),
  });
  return createUIMessageStreamResponse({ stream, headers: { "Tidings-Resumable": name } });
}
