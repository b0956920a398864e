/** A page that uses every Solid primitive. `react-app.js` behaves the same. */

import * as tidings from "@tidings/client/solid";
import { createComponent, createEffect, createSignal } from "solid-js";
import { render, renderToString } from "solid-js/web";

function App({ onRender }) {
  const [n, setLimit] = createSignal(1);
  const [events, setEvents] = createSignal(0);
  const query = tidings.useQuery("page", () => ({ n: n() }), { limitParam: "n" });
  const record = tidings.useRecord("task", n);
  const channel = tidings.useChannel(
    "team",
    { team: 1 },
    { onEvent: () => setEvents(events() + 1) },
  );
  const connection = tidings.useConnection();
  const like = tidings.useMutation(
    { name: "like" },
    {
      local: (tx, { id, by }) => tx.update("task", id, ({ likes }) => ({ likes: likes + by })),
    },
  );
  createEffect(() =>
    onRender({
      query: query(),
      record: record(),
      channel: channel(),
      like: { ...like },
      events: events(),
      setLimit,
    }),
  );
  return () => `${query().status} ${connection().phase}`;
}

function app(options, onRender) {
  return createComponent(tidings.TidingsProvider, {
    store: tidings.createStore(options),
    get children() {
      return createComponent(App, { onRender });
    },
  });
}

export const toHtml = (options) => renderToString(() => app(options));

export function mount(element, options, onRender) {
  element.textContent = "";
  return render(() => app(options, onRender), element);
}
