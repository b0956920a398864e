/** Runs the components' tests in jsdom, against one real server. */

export default {
  test: { environment: "jsdom", globals: true, globalSetup: "test/start-tidings.js" },
};
