/**
 * The code that runs in each tab, before the page's own scripts. Its functions are sent as source
 * text, so each gets what it needs as arguments, and uses nothing else from its module.
 */

import { watchActivity } from "./activity.js";
import { createAim } from "./aim.js";
import { createControls } from "./controls.js";
import { measureDelays } from "./delays.js";
import { createElements } from "./elements.js";
import { createFacts } from "./facts.js";
import { installGuard } from "./guard.js";
import { watchListeners } from "./listeners.js";
import { watchUpdates } from "./updates.js";

const PARTS = {
  createAim,
  createControls,
  createElements,
  createFacts,
  installGuard,
  measureDelays,
  watchActivity,
  watchListeners,
  watchUpdates,
};
const GLOBAL = 'globalThis[Symbol.for("tidings.check")]';

export type Probe = ReturnType<typeof assemble>;

function assemble(parts: typeof PARTS, ignored: string) {
  const updates = parts.watchUpdates(parts.measureDelays);
  const activity = parts.watchActivity();
  // The guard wraps last, so a request that it blocks does not count as in flight.
  const guard = parts.installGuard();
  const elements = parts.createElements(ignored);
  const kept = `:is([data-keep], [data-turbo-permanent], [hx-preserve]):not(
    [data-live], :has([data-live]))`;
  const compared = parts.createElements(`${ignored}, ${kept}`);
  const controls = parts.createControls(elements, compared);
  const aim = parts.createAim(elements, controls);
  return {
    ...guard,
    ...controls,
    ...aim,
    facts: parts.createFacts(compared, elements, parts.watchListeners(), updates.errors),
    status: async () => ({ ...(await activity()), ...updates.status(), reached: aim.reached() }),
  };
}

/** The loader must not take the probe's queries for the page's. */
function untraced(run: () => unknown): unknown {
  const trace = Reflect.get(globalThis, Symbol.for("tidings.trace")) ?? {};
  const wasOn = trace.isOn;
  trace.isOn = false;
  try {
    return run();
  } finally {
    trace.isOn = wasOn;
  }
}

export function probeSource(ignored: string, watchesActions = false): string {
  const parts = Object.entries(PARTS).map(([name, part]) => `${name}: ${part}`);
  return `if (window === top && location.protocol.startsWith("http"))
    ${GLOBAL} = (${assemble})({${parts}}, ${JSON.stringify(ignored)});
    if (${watchesActions}) ${GLOBAL}?.watchActions(${untraced});`;
}

export function callSource(method: keyof Probe, values: unknown[]): string {
  return `(${untraced})(() => ${GLOBAL}.${method}(...${JSON.stringify(values)}))`;
}
