import { liveServer } from "@tidings/client/record";

export function register() {
  if (process.env.WITHOUT_LIVE_SERVER) return;
  liveServer();
}
