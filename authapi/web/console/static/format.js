// Numbers, times and commands as text. Times are in the reader's zone.

const whole = new Intl.NumberFormat(undefined, { maximumFractionDigits: 1 });
const rough = new Intl.NumberFormat(undefined, { notation: 'compact', maximumSignificantDigits: 3 });

/** @param {number} n */
export const number = (n) => whole.format(n);

/** @param {number} n */
export const short = (n) => rough.format(n);

/** A number of events, rounded if it is long. @param {number} n */
export const total = (n) => (n < 1e5 ? number(n) : short(n));

/** @param {number} n @param {string} one */
export const count = (n, one, many = `${one}s`) => `${number(n)} ${n === 1 ? one : many}`;

/** @param {number} n */
export function bytes(n) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(n, 1)) / 10));
  return `${number(n / 1024 ** power)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
}

/** A rounded length of time. @param {number} seconds */
export function duration(seconds) {
  if (seconds > 0 && seconds < 0.001) return `${short(seconds * 1e6)} µs`;
  if (seconds > 0 && seconds < 1) return `${short(seconds * 1e3)} ms`;
  if (seconds < 120) return `${number(seconds)} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  if (seconds < 172800) return `${Math.round(seconds / 3600)} h`;
  return count(Math.round(seconds / 86400), 'day');
}

/** The exact length of a window, as it follows "per". @param {{window_seconds?: number, window?: string}} limit */
export function period({ window, window_seconds: seconds = 0 }) {
  if (window) return `calendar ${window}`;
  const [unit, size] = Object.entries({ day: 86400, hour: 3600, minute: 60 }).find(([, size]) => seconds % size === 0) ?? ['second', 1];
  return seconds === size ? unit : count(seconds / size, unit);
}

/** @param {{limit: number, window_seconds?: number, window?: string}} limit */
export const rate = (limit) => `${number(limit.limit)} per ${period(limit)}`;

/** @param {Intl.DateTimeFormatOptions} options @returns {(at: string | number) => string} */
export function dates(options) {
  /** @type {Intl.DateTimeFormat | undefined} */
  let format;
  return (at) => (format ??= new Intl.DateTimeFormat(undefined, options)).format(new Date(at));
}

export const clock = dates({ timeStyle: 'medium' });
export const day = dates({ dateStyle: 'medium' });
export const minute = dates({ dateStyle: 'medium', timeStyle: 'short' });
export const moment = dates({ dateStyle: 'medium', timeStyle: 'medium' });
export const withZone = dates({ dateStyle: 'full', timeStyle: 'long' });

/** The value of a datetime-local field. @param {string | null | undefined} at */
export function toLocal(at) {
  const date = new Date(at ?? '');
  return isNaN(+date) ? '' : new Date(+date - date.getTimezoneOffset() * 60000).toISOString().slice(0, 16);
}

/** @param {string} value of a datetime-local field */
export const fromLocal = (value) => (isNaN(Date.parse(value)) ? undefined : new Date(value).toISOString().replace('.000', ''));

/** @param {string} text */
export const sentence = (text) => text.replace(/^[a-z](?=[a-z]* )/, (c) => c.toUpperCase()).replace(/[^.?!]$/, '$&.');

export const pairs = (metadata = {}) => Object.entries(metadata).map(([name, value]) => `${name}=${value}`);

/** Splits at commas and spaces. */
export const words = (text = '') => text.split(/[\s,]+/).filter(Boolean);

/**
 * A line for a POSIX shell, without the empty parts. Each part stays one word, whatever it contains. Control characters are
 * replaced, because a terminal obeys them even between quotes.
 * @param {(string | false | null | undefined)[]} parts
 */
export const shell = (...parts) =>
  parts.flatMap((part) => (!part ? [] : /^[\w@%+=:,./-]+$/.test(part) ? part : `'${part.replaceAll("'", `'\\''`)}'`)).join(' ').replace(/\p{Cc}/gu, '\ufffd');

/** @param {string} name @param {string | null | undefined} value */
export const flag = (name, value) => value && `--${name}=${value}`;
