/** The event log: appends, reads, watches and projections. Start with {@link connectEventLog}. */

export { TidingsError } from "./errors.js";
export { connectEventLog, EventLog } from "./event-log.js";
export { type ErrorMembers, EventLogError, type VersionConflict } from "./log-error.js";
export type { EventLogOptions } from "./log-http.js";
export type { ProjectOptions, Step } from "./log-project.js";
export type * from "./log-types.js";
export type { EventWatch, EventWatchOptions } from "./log-watch.js";
