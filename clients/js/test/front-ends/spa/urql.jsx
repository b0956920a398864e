import { connectPage } from "@tidings/client/page";
import {
  Client,
  cacheExchange,
  fetchExchange,
  mapExchange,
  Provider,
  useMutation,
  useQuery,
} from "urql";
import { ADD_NOTE, NOTES, TEAM } from "./documents.js";
import { Page, render } from "./page.jsx";

const url = globalThis.TIDINGS_URL;

const active = new Map();
function onOperation(op) {
  if (op.kind === "query") active.set(op.key, op);
  else active.delete(op.key);
}
const exchanges = [mapExchange({ onOperation }), cacheExchange, fetchExchange];
const client = new Client({ url: "/graphql", exchanges, requestPolicy: "cache-and-network" });
const reload = (op) =>
  client.reexecuteOperation({ ...op, context: { ...op.context, requestPolicy: "network-only" } });
connectPage({ url, refresh: () => active.forEach(reload) });

function useField(field, query, id) {
  const [{ data, fetching, error }] = useQuery({ query, variables: { id } });
  return { data: data?.[field], isLoading: fetching, error };
}

const hooks = {
  useTeam: (id) => useField("team", TEAM, id),
  useNotes: (id) => useField("notes", NOTES, id),
  useAddNote() {
    const [, mutate] = useMutation(ADD_NOTE);
    return (id) => mutate({ id });
  },
};

render(
  <Provider value={client}>
    <Page {...hooks} />
  </Provider>,
);
