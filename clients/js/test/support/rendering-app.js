/** The same page in React and Solid, for rendering on a server and hydrating in a browser. */

import * as tidingsReact from "@tidings/client/react";
import * as tidingsSolid from "@tidings/client/solid";
import { createElement, StrictMode, Suspense, useState } from "react";
import { createComponent, createSignal } from "solid-js";

const likes = ({ status, rows }) => `${status} ${rows.map((row) => row.likes)}`;
const paging = { by: ["id"], size: 2 };

function ReactLists({ preloaded, handle, firstPage }) {
  const [n, setLimit] = useState(0);
  const pages = tidingsReact.usePages(firstPage, paging);
  const results = [
    tidingsReact.useQuery(n ? "page" : preloaded, n ? { n } : { keepPrevious: true }, {
      keepPrevious: true,
    }),
    tidingsReact.useSuspenseQuery(handle),
    pages,
  ];
  const onClick = () => {
    setLimit(3);
    pages.loadMore();
  };
  return createElement("p", { onClick }, results.map(likes).join(" | "));
}

export function reactApp(store, props) {
  const lists = createElement(StrictMode, null, createElement(ReactLists, props));
  return createElement(tidingsReact.TidingsProvider, { store }, lists);
}

function ByName({ params }) {
  return likes(tidingsReact.useSuspenseQuery("page", params));
}

export function suspendingApp(store, params) {
  const list = createElement(Suspense, { fallback: "loading" }, createElement(ByName, { params }));
  return createElement(tidingsReact.TidingsProvider, { store }, list);
}

/** `paragraph` stands for the JSX `<p onClick={onClick}>{text()}</p>`, which compiles per platform. */
function SolidLists({ preloaded, handle, firstPage, paragraph }) {
  const [query, setQuery] = createSignal(preloaded);
  const pages = tidingsSolid.usePages(firstPage, paging);
  const results = [
    tidingsSolid.useQuery(query, () => (query() === "page" ? { n: 3 } : { keepPrevious: true }), {
      keepPrevious: true,
    }),
    tidingsSolid.useQuery(handle),
    pages,
  ];
  const onClick = () => {
    setQuery("page");
    pages().loadMore();
  };
  return paragraph(() => results.map((result) => likes(result())).join(" | "), onClick);
}

export function solidApp(store, props, paragraph) {
  return createComponent(tidingsSolid.TidingsProvider, {
    store,
    get children() {
      return createComponent(SolidLists, { ...props, paragraph });
    },
  });
}
