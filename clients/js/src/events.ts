/** The event log: appends, reads, watches and projections. Start with {@link connectEventLog}. */

export { TidingsError } from "./core/errors.js";
export { type ErrorMembers, EventLogError, type VersionConflict } from "./events/error.js";
export { connectEventLog, EventLog } from "./events/event-log.js";
export type { EventLogOptions } from "./events/http.js";
export type { PayloadCodec } from "./events/payloads.js";
export type { ProjectOptions, Step } from "./events/project.js";
export type * from "./events/types.js";
export type { EventWatch, EventWatchOptions } from "./events/watch.js";
