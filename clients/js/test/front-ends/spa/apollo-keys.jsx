import { ApolloClient, HttpLink, InMemoryCache } from "@apollo/client";
import { connectPage } from "@tidings/client/page";
import { renderWith } from "./apollo-page.jsx";

const url = globalThis.TIDINGS_URL;
const link = new HttpLink({ uri: "/graphql" });
const cache = new InMemoryCache();

const watchQuery = { fetchPolicy: "network-only", notifyOnNetworkStatusChange: false };
const client = new ApolloClient({ link, cache, defaultOptions: { watchQuery } });
const key = ({ body }) => JSON.parse(body).operationName ?? "*";
function refresh(names) {
  const isAll = !names.length || names.includes("*");
  const onQueryUpdated = (query) => isAll || names.includes(query.queryName);
  return client.refetchQueries({ include: "active", onQueryUpdated });
}
connectPage({ url, key, refresh });

renderWith(client);
