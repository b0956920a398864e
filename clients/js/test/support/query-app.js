/** A React page with TanStack Query, over `XMLHttpRequest` and `fetch`, and with SWR. */

import { QueryClient, QueryClientProvider, useQuery } from "@tanstack/react-query";
import { liveSWR } from "@tidings/client/swr";
import { connectQueryClient } from "@tidings/client/tanstack-query";
import { createElement, StrictMode, Suspense, useEffect } from "react";
import { createRoot } from "react-dom/client";
import useSWR, { SWRConfig } from "swr";

// The test replaces this address.
const url = "http://127.0.0.1:8080";
const captured = fetch;
const get = async (path) => (await captured(path)).json();

async function getWithXhr(path) {
  await undefined;
  const text = await new Promise((resolve) => {
    const request = new XMLHttpRequest();
    request.open("GET", path);
    request.onloadend = () => resolve(request.responseText);
    request.send();
  });
  return JSON.parse(text);
}

function Query({ path, load }) {
  return useQuery({ queryKey: [path], queryFn: () => load(path), staleTime: Infinity }).data;
}

function Suspended({ path }) {
  return useSWR(path, get, { suspense: true }).data;
}

const client = new QueryClient({ defaultOptions: { queries: { retry: false } } });

// This client is connected once, as in the manual. The other is connected twice, by `StrictMode`.
const queryClient = new QueryClient();
connectQueryClient(queryClient, { url });

const swrOptions = { use: [liveSWR({ url })] };

function App() {
  useEffect(() => connectQueryClient(client, { url: `${url}/` }), []);
  const last = createElement(Query, { path: "/rows/3", load: get });
  const configured = createElement(
    SWRConfig,
    { value: swrOptions },
    createElement(Query, { path: "/rows/1", load: getWithXhr }),
    createElement(Query, { path: "/redirect", load: get }),
    createElement(Suspense, {}, createElement(Suspended, { path: "/rows/2" })),
    createElement(QueryClientProvider, { client: queryClient }, last),
  );
  return createElement(QueryClientProvider, { client }, configured);
}

export function start() {
  const app = createElement(StrictMode, {}, createElement(App));
  createRoot(document.querySelector("main")).render(app);
}
