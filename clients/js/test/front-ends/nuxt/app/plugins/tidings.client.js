import { connectPage } from "@tidings/client/page";

const url = globalThis.TIDINGS_URL;

export default defineNuxtPlugin(() => {
  connectPage({
    url,
    refresh: () => refreshNuxtData(),
    isRead: ({ method, url }) => method === "GET" && url.startsWith(`${location.origin}/api/`),
  });
});
