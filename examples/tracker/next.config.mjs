import { fileURLToPath } from "node:url";

/** @type {import("next").NextConfig} */
export default {
  // Loading these from node_modules, instead of bundling them, shortens the build.
  serverExternalPackages: ["better-auth", "drizzle-orm"],
  // Otherwise Next.js may take a lock file in a parent folder for the project's root.
  turbopack: { root: fileURLToPath(new URL(".", import.meta.url)) },
};
