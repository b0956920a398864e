import { sveltekit } from "@sveltejs/kit/vite";
import { outDir } from "./out-dir.js";

export default {
  plugins: [sveltekit({ outDir })],
  resolve: { alias: { "@tidings/client": `${import.meta.dirname}/../../../src` } },
  ssr: { noExternal: ["sveltekit-superforms"] },
  build: { minify: false },
};
