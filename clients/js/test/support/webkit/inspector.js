/** Playwright's connection to the Web Inspector of a WebKitGTK process. */

import { webkit } from "playwright-core";
import { WebSocket } from "ws";

import { until } from "../clock.js";

/**
 * Connects to the browser's only page, once it exists.
 * @param {string} address The host and port of the inspector's HTTP server.
 */
export async function connect(address) {
  let path;
  await until(async () => {
    const targets = await fetch(`http://${address}`).catch(() => undefined);
    path = (await targets?.text())?.match(/\/socket\/\d+\/\d+\/WebPage/)?.[0];
    return path;
  }, "WebKit lists its page");
  let socket;
  const transport = {
    open() {
      socket = new WebSocket(`ws://${address}${path}`, { allowSynchronousEvents: false });
      socket.on("message", (text) => transport.onmessage?.(JSON.parse(text)));
      socket.on("close", () => transport.onclose?.());
    },
    send: (envelope) => socket.send(JSON.stringify(hideFromLoader(envelope))),
    close: () => socket.terminate(),
  };
  return webkit.connectOverCDP(transport);
}

/**
 * In other browsers, Playwright's `injected` script finds elements from an isolated world. Here it
 * runs in the page's world, where the loader would take its queries for those of the page.
 */
function hideFromLoader(envelope) {
  if (!/\binjected/.test(envelope.params?.message)) return envelope;
  const command = JSON.parse(envelope.params.message);
  if (command.method !== "Runtime.callFunctionOn") return envelope;
  command.params.functionDeclaration = `(${withoutTrace})(${command.params.functionDeclaration})`;
  return { ...envelope, params: { ...envelope.params, message: JSON.stringify(command) } };
}

/** Runs in the page. */
function withoutTrace(run) {
  return (...args) => {
    const trace = globalThis[Symbol.for("tidings.trace")] ?? {};
    const wasOn = trace.isOn;
    trace.isOn = false;
    try {
      return run(...args);
    } finally {
      trace.isOn = wasOn;
    }
  };
}
