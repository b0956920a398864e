import { Live } from "@tidings/client/next";
import { headers } from "next/headers";

export default async function Layout({ children }) {
  const { settings } = JSON.parse((await headers()).get("x-scenario") ?? "{}");
  return (
    <html lang="en">
      <body>
        {children}
        <Live drafts={settings?.drafts} />
      </body>
    </html>
  );
}
