/** The page of both recipes for Apollo. */

import { gql } from "@apollo/client";
import { ApolloProvider, useMutation, useQuery } from "@apollo/client/react";
import { ADD_NOTE, NOTES, TEAM } from "./documents.js";
import { Page, render } from "./page.jsx";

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

export function renderWith(client) {
  render(
    <ApolloProvider client={client}>
      <Page {...hooks} />
    </ApolloProvider>,
  );
}
