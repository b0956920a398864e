/**
 * The types by which the compiler checks the names of entities and events.
 *
 * The output of `tidings types` adds members to the two interfaces:
 *
 *     interface Entities { task: { id: number; done?: boolean } }
 *     interface ChannelEvents { room: "message" | "typing" }
 *
 * Without that file, every name is accepted. So is a name of the type `string`, which the compiler
 * cannot know, and any name in a call with a type argument, such as `useRecord<Task>(…)`.
 */

/** The record of each entity, by its name. `tidings types` fills it. */
// biome-ignore lint/suspicious/noEmptyInterface: generated code adds the members
export interface Entities {}

/** The names of each channel's events, by the channel's name. `tidings types` fills it. */
// biome-ignore lint/suspicious/noEmptyInterface: generated code adds the members
export interface ChannelEvents {}

/** Accepts the name `T` if it is an entity's. */
export type EntityName<T extends string> = [keyof Entities] extends [never]
  ? T
  : string extends T
    ? T
    : T extends keyof Entities
      ? T
      : keyof Entities;

/** A record of the entity `T`, unless the caller has chosen the type `R`. */
export type RecordOf<T extends string, R> = [keyof Entities] extends [never]
  ? R
  : T extends keyof Entities
    ? Readonly<Record<string, unknown>> extends R
      ? Entities[T]
      : R
    : R;

/** New column values, or a function that computes them from the current row. */
export type Changes<R> = Partial<R> | ((row: R) => Partial<R>);

/**
 * Changes to any column of the entity `T`, since an edit applies to whichever columns a list has.
 * The condition is outermost, or the compiler would widen an enum's value that a function returns.
 */
export type ChangesOf<T extends string, R> = [keyof Entities] extends [never]
  ? Changes<R>
  : T extends keyof Entities
    ? Changes<Required<Entities[T]>>
    : Changes<R>;

/** The events of the channel `C`. */
export type EventsOf<C extends string> = [keyof ChannelEvents] extends [never]
  ? string
  : C extends keyof ChannelEvents
    ? ChannelEvents[C]
    : string;

/** Accepts the name `E` if it is one of `Events`. */
export type EventName<E extends string, Events> = Events | (string extends E ? E : never);
