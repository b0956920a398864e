/** Stops a write, and contains what its error can do to an application that does not expect one. */

import type { Guard } from "../recording.js";
import { cleanUpConnections } from "./connections.js";
import { WriteStopped } from "./guard.js";
import { ignoreUncaughtStops } from "./uncaught.js";

/** Returns the error to raise in place of the write. */
export function stopWrite(guard: Guard): WriteStopped {
  ignoreUncaughtStops();
  guard.stop();
  cleanUpConnections(guard);
  return new WriteStopped();
}
