/** The requests of the pages. */

export async function readRecord() {
  const response = await fetch("/record");
  if (!response.ok) throw new Error(`status ${response.status}`);
  return response.json();
}

export function post(path, values) {
  const headers = { "Content-Type": "application/json" };
  const { credentials } = globalThis.settings ?? {};
  return fetch(path, { method: "POST", credentials, headers, body: JSON.stringify(values) });
}

export const save = (values) => post("/save", values);
export const like = () => post("/unrelated", { like: true });

/** Handles a `submit` event. The form of a new comment is emptied afterwards. */
export async function submit(event, send = save) {
  event.preventDefault();
  const form = event.target;
  await send(Object.fromEntries(new FormData(form)));
  if (form.elements.comment) form.elements.comment.value = "";
}
