export default defineEventHandler(({ method, context }) => {
  const { kind, id } = context.params;
  if (method === "POST") return globalThis.data.addNote(id);
  return kind === "teams" ? globalThis.data.team(id) : globalThis.data.notes(id);
});
