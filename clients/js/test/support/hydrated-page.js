/** A list that React hydrates, and that `connectPage` reloads if the test asks for that. */

import { connectPage } from "@tidings/client/page";
import { createElement } from "react";
import { hydrateRoot } from "react-dom/client";

const list = (word) =>
  createElement("button", { type: "button", onClick: () => alert(word) }, word);
const container = document.querySelector("#root");
const root = hydrateRoot(container, list(container.textContent));

export function connect(url) {
  const refresh = async () => root.render(list(await (await fetch("/word")).text()));
  connectPage({ url, refresh });
}
