/** The runs of several browsers build at the same time. */
export const outDir = `.svelte-kit/${process.env.TIDINGS_BROWSER || "chromium"}`;
