/** Checks after an update what cannot be known before it. A failure leads to a reload. */

import { selectAll } from "../dom.js";
import { requestSetup } from "../libraries.js";
import type { Change } from "../morph/diff.js";
import { currentTrace, type Listener } from "../trace.js";
import { type Hazard, hazard } from "./hazard.js";
import { modeOf } from "./review.js";
import type { Need } from "./setup.js";

/** Returns a function that tells if a box which a script has placed or sized needs another size. */
export function watchBoxes(changes: Change[]): () => Hazard | undefined {
  const boxes = changes.flatMap(({ base, live }) => {
    const style = live?.getAttribute("style") ?? "";
    const isPlaced = /(^|[; ])(top|height|transform):/.test(style);
    return live && isPlaced && style !== base.getAttribute("style") && !modeOf(live) ? live : [];
  });
  const heights = boxes.map((box) => box.scrollHeight);
  return () => {
    const resized = boxes.find((box, index) => box.scrollHeight !== heights[index]);
    return resized && hazard("layout", resized, "has a new size, and a script has positioned it");
  };
}

/** Gives the page's scripts the chance to meet `needs`, and returns the first that they have not. */
export async function verifySetup(needs: Need[], regions: Element[]): Promise<Hazard | undefined> {
  const findUnmet = async () => {
    await new Promise((resolve) => setTimeout(resolve));
    return needs.find((need) => !need.isMet())?.hazard;
  };
  const unmet = await findUnmet();
  if (!unmet) return undefined;
  return repeatSetup(regions) ? findUnmet() : unmet;
}

/** Returns false if that has failed, or has left an element with a listener twice. */
function repeatSetup(regions: Element[]): boolean {
  const elements = selectAll(document.body, "*");
  const counts = elements.map(countJQueryHandlers);
  let hasFailed = false;
  const onError = (event: Event) => {
    hasFailed = true;
    // The listener has expected the details of a real swap, which is no fault of the page.
    event.preventDefault();
  };
  addEventListener("error", onError);
  requestSetup(regions);
  removeEventListener("error", onError);
  for (const element of elements) removeRepeatedListeners(element);
  const isDoubled = (element: Element, index: number) =>
    counts[index] && countJQueryHandlers(element) > counts[index];
  return !hasFailed && !elements.some(isDoubled);
}

/** Of two listeners with the same code, the new one stays, because it knows the new elements. */
function removeRepeatedListeners(element: Element): void {
  const trace = currentTrace();
  const listeners = trace?.listeners.get(element) ?? [];
  const isNew = ([round]: Listener) => round === trace?.round;
  for (const [, type, callback] of listeners.filter(isNew)) {
    const index = listeners.findIndex(
      (old) => !isNew(old) && old[1] === type && String(old[2]) === String(callback),
    );
    if (index < 0 || typeof callback !== "function") continue;
    const [, , oldCallback, options] = listeners.splice(index, 1)[0] as Listener;
    if (oldCallback && oldCallback !== callback)
      element.removeEventListener(type, oldCallback, options);
  }
}

/** jQuery adds one listener for each type, and keeps its handlers in a property of the element. */
function countJQueryHandlers(element: Element): number {
  const stores = Object.entries(element).filter(([key]) => key.startsWith("jQuery"));
  return stores.flatMap(([, store]) => Object.values(store?.events ?? {}).flat()).length;
}
