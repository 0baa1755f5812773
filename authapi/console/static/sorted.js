// A list with a count, which the reader can sort. The API sorts only by id, so the page loads many rows and sorts them itself.

import { useState } from './lib/hooks.js';
import { count, number } from './format.js';
import { place, useList } from './state.js';
import { card, choice, pages, pick, small } from './view.js';

const loadedRows = 1000;
const shownRows = 25;
const { compare } = new Intl.Collator(undefined, { numeric: true });

/**
 * Returns a card with the list. The address holds the order.
 * @template T
 * @param {{
 *   name: string, noun: string, subject: unknown, load: (cursor?: string) => Promise<Page<T>>, ifEmpty: View, columns: Column<T>[],
 *   orders: Record<string, {label: string, by: (row: T) => string | null, descending?: boolean}>
 * }} what
 */
export function useSorted({ name, noun, subject, load, ifEmpty, columns, orders }) {
  const list = useList(load, subject, loadedRows);
  const order = pick(orders, place.use().query.sort);
  const view = JSON.stringify([subject, order.label, list.number]);
  const [turned, setTurned] = useState({ view, first: 0 });
  const rows = list.data?.toSorted((a, b) => compare(order.by(a) ?? '', order.by(b) ?? ''));
  if (order.descending) rows?.reverse();
  const total = rows?.length ?? 0;
  const first = turned.view === view && turned.first < total ? turned.first : 0;
  const end = Math.min(first + shownRows, total);
  const partial = Boolean(list.next || list.previous);
  return card(total ? (partial ? 'At least ' : '') + count(total, noun) : '', [
    partial && total > 0 && small('The list is long, so it is sorted in parts. A search narrows it.'),
    pages(name, {
      ...list, data: rows?.slice(first, end),
      next: end < total ? () => setTurned({ view, first: end }) : list.next,
      previous: first ? () => setTurned({ view, first: first - shownRows }) : list.previous,
    }, ifEmpty, columns),
  ], total > 1 && [small(total > shownRows ? `${number(first + 1)} to ${number(end)}, sorted by` : 'Sorted by'), choice('sort', orders, order)]);
}
