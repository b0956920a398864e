import { ApolloClient, gql, HttpLink, InMemoryCache } from "@apollo/client";
import { ApolloProvider, useMutation, useQuery } from "@apollo/client/react";
import { isEditing } from "@tidings/client/editing";
import { connectPage } from "@tidings/client/page";
import { ADD_NOTE, NOTES, TEAM } from "./documents.js";
import { Page, render } from "./page.jsx";

const url = globalThis.TIDINGS_URL;
const link = new HttpLink({ uri: "/graphql" });
const cache = new InMemoryCache();

const watchQuery = { fetchPolicy: "network-only", notifyOnNetworkStatusChange: false };
const client = new ApolloClient({ link, cache, defaultOptions: { watchQuery } });
connectPage({
  url,
  isBusy: isEditing,
  isRead: ({ url, body }) => url.endsWith("/graphql") && body.includes('"query"'),
  key: ({ body }) => JSON.parse(body).operationName ?? "*",
  refresh(names) {
    const isAll = !names.length || names.includes("*");
    const onQueryUpdated = (query) => isAll || names.includes(query.queryName);
    return client.refetchQueries({ include: "active", onQueryUpdated });
  },
});

function useField(field, document, id) {
  const { data, loading, error } = useQuery(gql(document), { variables: { id } });
  return { data: data?.[field], isLoading: loading, error };
}

const hooks = {
  useTeam: (id) => useField("team", TEAM, id),
  useNotes: (id) => useField("notes", NOTES, id),
  useAddNote() {
    const [mutate] = useMutation(gql(ADD_NOTE));
    return (id) => mutate({ variables: { id } });
  },
};

render(
  <ApolloProvider client={client}>
    <Page {...hooks} />
  </ApolloProvider>,
);
