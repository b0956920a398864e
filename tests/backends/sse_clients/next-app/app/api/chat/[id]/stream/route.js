/** Resumes or stops a chat's last answer. The guide to streaming answers quotes this file. */

import { createPublisher } from "@tidings/client/server";
import { findOwnChat } from "../../../../../chats.js";

export async function GET(request, { params }) {
  const { streamName } = await findOwnChat(request, (await params).id);
  if (!streamName) return new Response(null, { status: 204 });
  return new Response(null, { headers: { "M0-Hold": "finite", "M0-Channel": streamName } });
}

export async function DELETE(request, { params }) {
  const { streamName } = await findOwnChat(request, (await params).id);
  if (streamName) await createPublisher().closeStream(streamName);
  return new Response(null, { status: 204 });
}
