import { createRoot } from "react-dom/client";
import { readRecord } from "./api.js";
import { View } from "./view.jsx";

const root = createRoot(document.getElementById("root"));

/** After an error, the old data stays on the screen. */
export async function load() {
  root.render(<View record={await readRecord()} />);
}
