/** Resumes or stops a chat's last answer. The guide to streaming answers quotes this file. */

import { findOwnChat } from "../../../../../chats.js";

export async function GET(request, { params }) {
  const { streamName } = await findOwnChat(request, (await params).id);
  if (!streamName) return new Response(null, { status: 204 });
  return new Response(null, { headers: { "M0-Hold": "finite", "M0-Channel": streamName } });
}

export async function DELETE(request, { params }) {
  const { streamName } = await findOwnChat(request, (await params).id);
  const { ok } = await fetch(`${process.env.TIDINGS_URL}/v1/holds/${streamName}`, {
    method: "DELETE",
    headers: { Authorization: `Bearer ${process.env.TIDINGS_TOKEN}` },
  });
  return new Response(null, { status: ok ? 204 : 502 });
}
