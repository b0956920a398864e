/** A component that the server renders and the browser hydrates. */

import { createElement, useState } from "react";

export function List({ rows }) {
  const [shown, setShown] = useState(rows);
  const items = shown.map((row) => {
    const onClick = () => setShown(shown.filter((other) => other !== row));
    const button = createElement("button", { type: "button", onClick }, "Hide");
    return createElement("li", { key: row.id, "data-id": row.id }, row.title, button);
  });
  return createElement("ul", null, items);
}
