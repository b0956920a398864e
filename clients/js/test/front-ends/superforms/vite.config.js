import { sveltekit } from "@sveltejs/kit/vite";

export default {
  plugins: [sveltekit()],
  ssr: { noExternal: ["sveltekit-superforms"] },
  build: { minify: false },
};
