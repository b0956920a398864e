export async function load({ params }) {
  return { team: await globalThis.data.team(params.id), notes: globalThis.data.notes(params.id) };
}

export const actions = { default: ({ params }) => void globalThis.data.addNote(params.id) };
