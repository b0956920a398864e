export default {
  // Turbopack follows the links in node_modules only within its root.
  turbopack: { root: process.env.REPOSITORY },
  experimental: {
    cpus: 1,
    useCache: true,
    turbopackMinify: false,
    turbopackSourceMaps: false,
    turbopackFileSystemCacheForBuild: false,
  },
  rewrites: () => [{ source: "/rewritten/:id", destination: "/api/teams/:id" }],
};
