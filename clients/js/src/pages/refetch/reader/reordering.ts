/**
 * Finds a list that the reader has reordered and not saved, by dragging or with a row's buttons.
 *
 *     the reader presses inside B     the list of each ancestor is noted, such as A B C
 *     soon afterwards it is B A C     B has moved among the same rows, so the order is unsent
 *     the page sends a write          it was saved
 *
 * Sorting by a column's heading does not count, since the heading does not move.
 */

import { RENDER_MS } from "../delays.js";
import { isElement, onEvents, textOf } from "../dom.js";
import { CONTROLS, OFF } from "./controls.js";

interface Order {
  list: Element;
  /** The texts of its rows. Libraries replace a row's element while it is dragged. */
  rows: string[];
  /** The index of the row that the reader has pressed. */
  index: number;
  /** A link in the row can load newer data, which has another order. */
  address: string;
}

/** The lists around the reader's latest press, until it has settled. */
let pressed: Order[] = [];
/** The order before the reader's first move. */
let original: Order | undefined;

export function findReordered(): Element | undefined {
  if (original && !isPermuted(original)) original = undefined;
  return (original ?? pressed.find(hasMoved))?.list;
}

/** Call before a refresh is shown, since that can move the pressed row too. */
export function forgetPress(): void {
  pressed = [];
}

/** Call for each write. */
export function forgetOrder(): void {
  forgetPress();
  original = undefined;
}

export function watchReordering(): void {
  let timer = 0;
  const settle = () => {
    original ??= pressed.find(hasMoved);
    forgetPress();
  };
  const onPress = (event: Event & { key?: string }) => {
    if (event.key && !/^(Enter| |Arrow)/.test(event.key)) return;
    if ((event.target as Element).closest?.(`${CONTROLS}, ${OFF}`)) return;
    clearTimeout(timer);
    settle();
    pressed = event.composedPath().flatMap(orderAround);
  };
  const onRelease = () => {
    clearTimeout(timer);
    timer = setTimeout(settle, RENDER_MS);
  };
  onEvents(["pointerdown", "keydown"], onPress);
  onEvents(["pointerup", "touchend", "dragend", "keyup"], onRelease);
}

function orderAround(row: EventTarget): Order[] {
  const list = isElement(row) && row.parentElement;
  if (!list || list.childElementCount < 2 || list.contains(document.body)) return [];
  return [{ list, rows: rowsOf(list), index: [...list.children].indexOf(row), address: address() }];
}

function rowsOf(list: Element): string[] {
  return [...list.children].map(textOf);
}

/** Includes the route of a hash router, but not the `#` of a link that only runs a script. */
function address(): string {
  return location.href.replace(/#(?!!?\/).*/, "");
}

function hasMoved(order: Order): boolean {
  if (order.address !== address()) return false;
  return isPermuted(order) && rowsOf(order.list)[order.index] !== order.rows[order.index];
}

function isPermuted({ list, rows }: Order): boolean {
  const now = rowsOf(list);
  const hasSameRows = `${[...now].sort()}` === `${[...rows].sort()}`;
  return list.isConnected && hasSameRows && `${now}` !== `${rows}`;
}
