import { connectPage } from "@tidings/client/page";

const url = globalThis.TIDINGS_URL;

export default defineNuxtPlugin((nuxtApp) => {
  connectPage({
    url,
    refresh: () => nuxtApp.hooks.callHookParallel("app:data:refresh"),
    isBusy: () => nuxtApp.isHydrating,
    isRead: ({ method, url }) => method === "GET" && url.startsWith(`${location.origin}/api/`),
  });
});
