/** A page that uses every React hook. `solid-app.js` behaves the same. */

import * as tidings from "@tidings/client/react";
import { createElement, StrictMode, useEffect, useState } from "react";
import { hydrateRoot } from "react-dom/client";
import { renderToString } from "react-dom/server";

function App({ onRender }) {
  const [n, setLimit] = useState(1);
  const [events, setEvents] = useState(0);
  const query = tidings.useQuery("page", { n }, { limitParam: "n" });
  const record = tidings.useRecord("task", n);
  const channel = tidings.useChannel("team", { team: 1 }, { onEvent: () => setEvents(events + 1) });
  const { phase } = tidings.useConnection();
  const like = tidings.useMutation(
    { name: "like" },
    {
      local: (tx, { id, by }) => tx.update("task", id, ({ likes }) => ({ likes: likes + by })),
    },
  );
  useEffect(() => onRender({ query, record, channel, like, events, setLimit }));
  return `${query.status} ${phase}`;
}

function app(options, onRender) {
  const store = tidings.createStore(options);
  const provider = createElement(
    tidings.TidingsProvider,
    { store },
    createElement(App, { onRender }),
  );
  return createElement(StrictMode, null, provider);
}

export const toHtml = (options) => renderToString(app(options));

export function mount(element, options, onRender) {
  const root = hydrateRoot(element, app(options, onRender));
  return () => root.unmount();
}
