/** The floor of a recorder that uses `fetch`: it makes the two calls, and records nothing. */

const { FIXED_RECORDING, TIDINGS_TOKEN, TIDINGS_URL } = process.env;
const headers = { Authorization: `Bearer ${TIDINGS_TOKEN}`, "Content-Type": "application/json" };

async function call(method, path, body) {
  const response = await fetch(`${TIDINGS_URL}/v1/recordings${path}`, { method, headers, body });
  const text = await response.text();
  if (!response.ok) throw new Error(text);
  return text;
}

export async function makeCalls(_request, response, next) {
  const { id } = JSON.parse(await call("POST", "", "{}"));
  response.setHeader("Tidings-Recording", id);
  response.on("close", () => call("PUT", `/${id}`, FIXED_RECORDING));
  next();
}
