import { QueryClient, QueryClientProvider, useQuery } from "@tanstack/react-query";
import { connectQueryClient } from "@tidings/client/tanstack-query";
import { createRoot } from "react-dom/client";
import { readRecord } from "./api.js";
import { View } from "./view.jsx";

const { url, drafts, hasSecondKey = false } = globalThis.settings;
const client = new QueryClient();
connectQueryClient(client, { url, drafts });
globalThis.readAgain = () => client.invalidateQueries();

const readTitle = async () => (await fetch("/title")).json();

function Page() {
  useQuery({ queryKey: ["title"], queryFn: readTitle, enabled: hasSecondKey });
  return <View record={useQuery({ queryKey: ["record"], queryFn: readRecord }).data} />;
}

createRoot(document.getElementById("root")).render(
  <QueryClientProvider client={client}>
    <Page />
  </QueryClientProvider>,
);
