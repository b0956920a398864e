import { ApolloClient, HttpLink, InMemoryCache } from "@apollo/client";
import { connectPage } from "@tidings/client/page";
import { renderWith } from "./apollo-page.jsx";

const url = globalThis.TIDINGS_URL;
const link = new HttpLink({ uri: "/graphql" });
const cache = new InMemoryCache();

const watchQuery = { fetchPolicy: "network-only", notifyOnNetworkStatusChange: false };
const client = new ApolloClient({ link, cache, defaultOptions: { watchQuery } });
const refresh = () => client.refetchQueries({ include: "active" });
connectPage({ url, refresh });

renderWith(client);
