import { ApolloClient, HttpLink, InMemoryCache } from "@apollo/client";
import { withFallback } from "@tidings/client/fallback";
import { connectPage } from "@tidings/client/page";
import { renderWith } from "./apollo-page.jsx";

const url = globalThis.TIDINGS_URL;
const link = new HttpLink({ uri: "/graphql" });
const cache = new InMemoryCache();

const watchQuery = { fetchPolicy: "network-only", notifyOnNetworkStatusChange: false };
const client = new ApolloClient({ link, cache, defaultOptions: { watchQuery } });
const isRead = ({ url, body }) => url.endsWith("/graphql") && body.includes('"query"');
const refresh = () => client.refetchQueries({ include: "active" });
connectPage(withFallback({ url, isRead, refresh }));

renderWith(client);
