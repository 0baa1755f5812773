// The calls to the node that served the page, and to no other.

import { duration, shell } from './format.js';
import { reload, search, shared } from './state.js';

export const session = shared(/** @type {Session | null} */ (null));

/** When the node stopped answering, or 0 while it answers. */
export const lostAt = shared(0);

export const isOperator = () => session.get()?.door === 'operators';

export const publicURL = () => session.get()?.public_url?.replace(/\/+$/, '') || (isOperator() ? 'https://auth.example.com' : location.origin);

/** What went wrong, and what to do. The status is 0 if no node answered. */
export class Failure extends Error {
  /** @param {Partial<Schemas['Problem']>} problem @param {string} [advice] */
  constructor({ status = 0, code = '', detail, errors = [], request_id = '', retry_after = 0 }, advice) {
    super(detail);
    this.status = status;
    this.code = code;
    /** @type {{field: string, detail: string, line?: number}[]} */
    this.fields = errors;
    this.requestID = status >= 429 ? request_id : '';
    this.retryAfter = retry_after;
    /** Whether the same call may succeed later. */
    this.passing = status === 0 || status === 429 || status >= 500;
    this.advice = advice ?? adviceFor(status, code, retry_after);
  }
}

/** @param {number} status @param {string} code @param {number} wait */
function adviceFor(status, code, wait) {
  if (code === 'csrf_failed') return 'Reload the page. If that does not help, open the console at the cluster’s public address.';
  if (code === 'forbidden') return isOperator() ? 'Sign in with a token that may do this.' : 'Ask an admin of the organization.';
  if (status === 404) return 'Check the spelling.';
  if (status === 429 && wait) return `Try again in ${duration(wait)}.`;
  if (status >= 500) return isOperator() ? 'The overview shows what is wrong with the cluster.' : 'Try again in a moment.';
  return '';
}

/** @param {string} method @param {string} url @param {unknown} [body] */
async function exchange(method, url, body) {
  const headers = new Headers({ 'X-Session-Mode': 'console' });
  const csrf = session.get()?.csrf_token;
  if (csrf) headers.set('X-CSRF-Token', csrf);
  if (body) headers.set('Content-Type', 'application/json');
  const reads = method === 'GET' || url.endsWith('/why');
  const patience = new AbortController();
  const timer = setTimeout(() => patience.abort(), reads ? 15000 : 120000);
  const answer = await fetch(url, { method, headers, body: JSON.stringify(body), signal: patience.signal }).catch(() => null);
  clearTimeout(timer);
  const problem = answer?.ok ? null : await answer?.json().catch(() => null);
  // An error without a code is a load balancer's.
  if (!answer || (answer.status >= 500 && !problem?.code)) throw lost(reads);
  lostAt.set(0);
  if (!answer.ok) throw new Failure({ detail: `the response has the status ${answer.status}`, ...problem, status: answer.status });
  return answer;
}

/** @param {boolean} reads */
function lost(reads) {
  lostAt.set(lostAt.get() || Date.now());
  return new Failure({ detail: 'the node does not respond' }, reads ? 'Check that it is running.' : 'Check whether the change was made before you try again.');
}

/** @type {Promise<unknown> | null} */
let refreshing = null;

/** Renews a user's session if that is needed. If the session has ended, the sign-in appears. @type {typeof exchange} */
async function inSession(method, url, body) {
  const mistyped = ['invalid_credentials', 'wrong_code']; // these concern a form's field, not the session
  const expired = (/** @type {unknown} */ error) =>
    error instanceof Failure && error.status === 401 && !mistyped.includes(error.code) && session.get()?.signed_in;
  try {
    return await exchange(method, url, body).catch(async (error) => {
      if (!expired(error) || isOperator()) throw error;
      await (refreshing ??= exchange('POST', '/api/v1/auth/refresh').finally(() => (refreshing = null)));
      return exchange(method, url, body);
    });
  } catch (error) {
    const now = session.get();
    if (now && expired(error)) session.set({ ...now, signed_in: false });
    throw error;
  }
}

/**
 * Tabs share their cookies. If another tab has begun a new session, this tab's CSRF token is out of date, and the node has changed
 * nothing. The call is repeated in the new session, unless that is another user's.
 * @type {typeof exchange}
 */
async function inCurrentSession(method, url, body) {
  const before = session.get();
  try {
    return await inSession(method, url, body);
  } catch (error) {
    if (!(error instanceof Failure) || error.code !== 'csrf_failed') throw error;
    /** @type {Session} */
    const now = await (await exchange('GET', '/console/session')).json();
    if (now.csrf_token === before?.csrf_token) throw error;
    session.set({ ...now, user_id: before?.user_id });
    /** @type {Schemas['Me'] | false} */
    const me = now.signed_in && await (await inSession('GET', '/api/v1/auth/me')).json();
    if (me && me.user?.id === before?.user_id) return inSession(method, url, body);
    reload();
    throw new Failure({ status: 409, detail: `another tab has signed ${me ? `in as ${me.user?.username}` : 'out'}` }, 'Nothing was changed. Check who is signed in, and try again.');
  }
}

/** @typedef {{path?: Values, query?: Query, body?: unknown}} AnyInput */

/** @param {string} method @param {string} pattern @param {AnyInput} input @returns {Call<any>} */
function call(method, pattern, { path = {}, query = {}, body }) {
  const url = pattern.replace(/{(\w+)}/g, (_, name) => encodeURIComponent(path[name])) + search(query);
  const cutOff = () => Promise.reject(lost(method === 'GET'));
  return {
    async send(hear) {
      const answer = await inCurrentSession(method, url, body);
      const warnings = answer.headers.get('Sluice-Warning') ?? ''; // browsers join several, and give each byte as one character
      hear?.(new TextDecoder().decode(Uint8Array.from(warnings, (byte) => byte.charCodeAt(0))), answer.status);
      return answer.status === 204 ? undefined : answer.json().catch(cutOff);
    },
    file: () => inCurrentSession(method, url, body).then((answer) => answer.blob().catch(cutOff)),
    curl: () => `${shell('curl', '-X', method, location.origin + url)} -H "Authorization: Bearer $TOKEN"${
      body ? ` ${shell('-H', 'Content-Type: application/json', '-d', JSON.stringify(body))}` : ''}`,
  };
}

/**
 * A call of the public API. Its path, parameters, body and answer are checked against the OpenAPI document.
 * @template {Method} M
 * @template {PathsWith<M>} P
 * @param {M} method @param {P} pattern @param {Input<Paths[P][M]>} input
 * @returns {Call<Answer<Paths[P][M]>>}
 */
export const api = (method, pattern, input) => call(method.toUpperCase(), pattern, /** @type {AnyInput} */ (input));

/**
 * A call of the operators' listener, or of the console's session.
 * @template {keyof OtherCalls} R
 * @param {R} route @param {AnyInput} input
 * @returns {Call<OtherCalls[R]>}
 */
export function admin(route, input = {}) {
  const [method, pattern] = route.split(' ');
  return call(method, pattern, { body: method === 'POST' ? {} : undefined, ...input });
}

/** Yields the pages of a list. @template {Page<unknown>} P @param {(cursor?: string) => Call<P>} page */
export async function* everything(page) {
  /** @type {string | undefined} */
  let cursor;
  do {
    const answer = await page(cursor).send();
    yield answer;
    cursor = answer.next_cursor ?? undefined;
  } while (cursor);
}
