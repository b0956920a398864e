/** Tracks the listeners for the reader's input. Returns a function that lists a target's types. */
export function watchListeners(): (target: EventTarget) => string[] {
  type Options = boolean | AddEventListenerOptions | undefined;
  type Entry = { type: string; listener: unknown; options: AddEventListenerOptions };
  const inputType = /^((dbl)?click$|change$|input$|submit$|key|mouse|pointer|focus|blur|drag|drop)/;
  const properties = ["onclick", "onchange", "oninput", "onsubmit", "onkeydown", "onmouseover"];
  const entries = new WeakMap<EventTarget, Entry[]>();
  const { addEventListener, removeEventListener } = EventTarget.prototype;

  const expand = (options: Options): AddEventListenerOptions =>
    typeof options === "boolean" ? { capture: options } : (options ?? {});

  function without(target: EventTarget, type: string, listener: unknown, options: Options) {
    const isSame = (entry: Entry) =>
      entry.type === type &&
      entry.listener === listener &&
      !entry.options.capture === !expand(options).capture;
    return (entries.get(target) ?? []).filter((entry) => !isSame(entry));
  }

  EventTarget.prototype.addEventListener = function (type, listener, options) {
    if (this instanceof Node && inputType.test(type)) {
      const entry = { type, listener, options: expand(options) };
      entries.set(this, [...without(this, type, listener, options), entry]);
    }
    addEventListener.call(this, type, listener, options);
  };
  EventTarget.prototype.removeEventListener = function (type, listener, options) {
    if (entries.has(this)) entries.set(this, without(this, type, listener, options));
    removeEventListener.call(this, type, listener, options);
  };

  /** jQuery adds one native listener per type, and keeps its handlers in an expando property. */
  function jQueryTypes(target: EventTarget): string[] {
    return Object.keys(target)
      .filter((key) => /^jQuery\d+$/.test(key))
      .flatMap((key) => Object.values<{ type: string }[]>(Reflect.get(target, key)?.events ?? {}))
      .flat()
      .filter((handler) => inputType.test(handler.type))
      .map((handler) => `${handler.type} (jQuery)`);
  }

  return (target) => [
    ...(entries.get(target) ?? [])
      .filter((entry) => !entry.options.signal?.aborted)
      .map((entry) => entry.type),
    ...jQueryTypes(target),
    ...properties.filter((name) => Reflect.get(target, name)),
  ];
}
