import { withFallback } from "@tidings/client/fallback";
import { connectPage } from "@tidings/client/page";

const url = globalThis.TIDINGS_URL;

export default defineNuxtPlugin((nuxtApp) => {
  const options = withFallback({
    url,
    refresh: () => nuxtApp.hooks.callHookParallel("app:data:refresh"),
    isBusy: () => nuxtApp.isHydrating,
    isRead: ({ method, url }) => method === "GET" && url.startsWith(`${location.origin}/api/`),
  });
  connectPage(options);
});
