import { connectPage } from "@tidings/client/page";

const url = process.env.NEXT_PUBLIC_TIDINGS_URL;

connectPage({
  url,
  isRead: (request) => request.method === "GET" && request.url.includes("/api/"),
});
