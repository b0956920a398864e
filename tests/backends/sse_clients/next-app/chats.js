/** Stands for an application's login and database. The header `User` names the user. */

globalThis.chats ??= new Map();

export async function findOwnChat(request, id) {
  const key = `${request.headers.get("User")} ${id}`;
  const chat = globalThis.chats.get(key) ?? { update: (fields) => Object.assign(chat, fields) };
  globalThis.chats.set(key, chat);
  return chat;
}
