// What outlives a render: shared values, the page's address, and data that is loaded.

import { useLayoutEffect, useRef, useState } from './lib/hooks.js';

/** A value that components follow with use(). @template T @param {T} value */
export function shared(value) {
  /** @type {Set<(change: {}) => void>} */
  const followers = new Set();
  return {
    get: () => value,
    /** @param {T} next */
    set(next) {
      if (next === value) return;
      value = next;
      for (const render of followers) render({});
    },
    use() {
      const [, render] = useState({});
      useLayoutEffect(() => {
        followers.add(render);
        return () => followers.delete(render);
      }, []);
      return value;
    },
  };
}

/** @param {Query} query @returns {string} with its question mark, and without empty values */
export function search(query) {
  const text = String(new URLSearchParams(Object.entries(query).flatMap(([name, value]) => ((value ?? '') === '' ? [] : [[name, String(value)]]))));
  return text && `?${text}`;
}

/** @returns {Place} */
function readPlace() {
  const [, page = '', id = '', query] = /^#\/([\w-]*)\/?([^?]*)(.*)/.exec(location.hash) ?? [];
  // Unlike decodeURIComponent, URLSearchParams takes a malformed escape.
  return { page, id: new URLSearchParams(`id=${id}`).get('id') ?? '', query: Object.fromEntries(new URLSearchParams(query)) };
}

export const place = shared(readPlace());
addEventListener('hashchange', () => place.set(readPlace()));

/** @param {string} path @param {Query} query */
export const href = (path, query = {}) => `#/${path}${search(query)}`;

/** The address of this page with some parameters changed. @param {Query} query */
export function here(query) {
  const now = place.get();
  return href(now.id ? `${now.page}/${encodeURIComponent(now.id)}` : now.page, { ...now.query, ...query });
}

/** Counts the reloads. */
export const generation = shared(0);

/** Loads everything on the page again. */
export const reload = () => generation.set(generation.get() + 1);

/** @param {string} address */
export function go(address) {
  if (address === location.hash) reload();
  else location.hash = address;
}

/** Why some data on the page is old. */
export const stale = shared(/** @type {Failure[]} */ ([]));

/** Milliseconds between the updates of a live page. */
export const live = 2000;

/**
 * Loads data, and loads it again after each change and at an interval. A failure keeps the previous data, and is retried if that can help.
 * A hidden tab does not repeat its calls.
 * @template T
 * @param {() => Promise<T>} load
 * @param {unknown} subject what the data is about; the data of a previous subject is never returned
 * @param {number} every in milliseconds, 0 for once
 * @returns {Loaded<T>}
 */
export function useData(load, subject = '', every = 0) {
  const key = JSON.stringify(subject);
  const [state, setState] = useState(/** @type {Loaded<T> & {key?: string}} */ ({}));
  const newest = useRef(load);
  newest.current = load;
  useLayoutEffect(() => {
    const ended = new AbortController();
    const { signal } = ended;
    async function ask() {
      if (signal.aborted) return;
      let wait = every;
      try {
        const data = await newest.current();
        if (!signal.aborted) setState({ key, data });
      } catch (thrown) {
        const error = /** @type {Failure} */ (thrown);
        if (!signal.aborted) setState((old) => ({ key, error, data: old.key === key && error.passing ? old.data : undefined }));
        wait = error.passing ? Math.max(live, error.retryAfter * 1000) : error.status === 404 ? 5 * every : 0; // a search that finds nothing is costly
      }
      if (wait) setTimeout(() => (document.hidden ? document.addEventListener('visibilitychange', ask, { once: true, signal }) : ask()), wait);
    }
    ask();
    return () => ended.abort();
  }, [key, every, generation.use()]);
  const current = state.key === key ? state : {};
  useLayoutEffect(() => {
    const { data, error } = current;
    if (!data || !error) return;
    stale.set([...stale.get(), error]);
    return () => stale.set(stale.get().filter((other) => other !== error));
  }, [current.error]);
  return current;
}

/**
 * Loads a list. A search may answer with empty pages before its end, so this follows the cursors until it has enough rows.
 * A page has up to 200 rows.
 * @template T
 * @param {(cursor?: string) => Promise<Page<T>>} load
 * @param {unknown} subject
 * @returns {List<T>}
 */
export function useList(load, subject = '', enough = 20) {
  const key = JSON.stringify(subject);
  const [trail, setTrail] = useState({ key, cursors: /** @type {string[]} */ ([]) });
  const cursors = trail.key === key ? trail.cursors : [];
  const { data, error } = useData(async () => {
    const page = await load(cursors.at(-1));
    for (let calls = 1; page.next_cursor && page.data.length < enough && calls < Math.max(20, enough / 200); calls++) {
      const next = await load(page.next_cursor);
      page.data.push(...next.data);
      page.next_cursor = next.next_cursor;
    }
    return page;
  }, [key, cursors]);
  const cursor = data?.next_cursor;
  return {
    data: data?.data,
    error,
    number: cursors.length,
    next: cursor ? () => setTrail({ key, cursors: [...cursors, cursor] }) : undefined,
    previous: cursors.length ? () => setTrail({ key, cursors: cursors.slice(0, -1) }) : undefined,
  };
}
