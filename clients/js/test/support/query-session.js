/** Shows the text of `/session` with either query library. */

import { QueryClient, useQuery } from "@tanstack/react-query";
import { liveSWR } from "@tidings/client/swr";
import { connectQueryClient } from "@tidings/client/tanstack-query";
import { createElement } from "react";
import { createRoot } from "react-dom/client";
import useSWR from "swr";

const load = async () => (await fetch("/session")).text();

const components = {
  tanstack(url) {
    const client = new QueryClient();
    connectQueryClient(client, { url });
    return () => useQuery({ queryKey: ["session"], queryFn: load }, client).data;
  },
  swr(url) {
    const options = { use: [liveSWR({ url })], revalidateOnFocus: false };
    return () => useSWR("session", load, options).data;
  },
};

export function start(library, url) {
  createRoot(document.querySelector("main")).render(createElement(components[library](url)));
}
