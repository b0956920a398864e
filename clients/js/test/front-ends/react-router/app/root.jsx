import { connectPage } from "@tidings/client/page";
import { liveHandler } from "@tidings/client/record";
import { Outlet, Scripts } from "react-router";

const url = globalThis.TIDINGS_URL;

export const middleware = [liveHandler((_args, next) => next())];

const router = () => globalThis.__reactRouterDataRouter;
connectPage({
  url,
  refresh: () => router().revalidate(),
  isBusy: () => router()?.state.navigation.state !== "idle",
  isRead: ({ method, url }) =>
    method === "GET" && url.startsWith(location.origin) && !url.includes("/__manifest"),
  isFailure: (body) => /^E\d+:/m.test(body),
});

export default function Root() {
  return (
    <html lang="en">
      <head />
      <body>
        <Outlet />
        <Scripts />
      </body>
    </html>
  );
}
