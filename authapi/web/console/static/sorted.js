// A list with a count, which the reader can sort. The API has only one order, so the page sorts a list itself, and only if it
// has all rows.

import { useState } from './lib/hooks.js';
import { count, number } from './format.js';
import { place, useList } from './state.js';
import { button, card, choice, focusTitle, note, pages, pick, small } from './view.js';

const usualRows = 1000;
const mostRows = 10000;
const shownRows = 25;
const { compare } = new Intl.Collator(undefined, { numeric: true });

/** @template T @typedef {{label: string, by: (row: T) => string | null, descending?: boolean}} Order */

/** @template T @param {T[]} rows @param {Order<T>} order */
function sorted(rows, { by, descending }) {
  const ascending = rows.toSorted((a, b) => compare(by(a) ?? '', by(b) ?? ''));
  return descending ? ascending.reverse() : ascending;
}

/**
 * Returns a card with the list. The address holds the order.
 * @template T
 * @param {{
 *   name: string, noun: string, subject: unknown, load: (cursor?: string) => Promise<Page<T>>, ifEmpty: View, columns: Column<T>[],
 *   orders: Record<string, Order<T>>, nodeOrder: string
 * }} what
 */
export function useSorted({ name, noun, subject, load, ifEmpty, columns, orders, nodeOrder }) {
  const key = JSON.stringify(subject);
  const [wanted, setWanted] = useState(''); // the subject whose whole list the reader has asked for
  const wantsAll = wanted === key;
  const list = useList(load, [subject, wantsAll], wantsAll ? mostRows : usualRows);
  const whole = !list.next && !list.previous;
  const order = pick(orders, place.use().query.sort);
  const view = JSON.stringify([subject, wantsAll, order.label, list.number]);
  const [turned, setTurned] = useState({ view, first: 0 });
  const rows = whole ? list.data && sorted(list.data, order) : list.data;
  const total = rows?.length ?? 0;
  const first = turned.view === view && turned.first < total ? turned.first : 0;
  const end = Math.min(first + shownRows, total);
  function loadAll() {
    setWanted(key);
    focusTitle(); // the button disappears
  }
  const controls = whole
    ? [small(total > shownRows ? `${number(first + 1)} to ${number(end)}, sorted by` : 'Sorted by'), choice('sort', orders, order)]
    : !wantsAll && button('Load all and sort', loadAll);
  return card(total ? (whole ? '' : 'At least ') + count(total, noun) : '', [
    !whole && total > 0 && note(`This list is ${wantsAll ? 'too long to sort' : 'long'}, so it is in the node’s order: ${nodeOrder}. A search narrows it.`),
    pages(name, {
      ...list, data: rows?.slice(first, end),
      next: end < total ? () => setTurned({ view, first: end }) : list.next,
      previous: first ? () => setTurned({ view, first: first - shownRows }) : list.previous,
    }, ifEmpty, columns),
  ], total > 1 && controls);
}
