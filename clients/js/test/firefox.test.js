/** One live page in Firefox. `cargo xtask test --matrix firefox` runs the others. */

process.env.TIDINGS_BROWSER = "firefox";
await import("./page-live.test.js");
