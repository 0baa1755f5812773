// A session at Sluice. It is kept in cookies if the page and Sluice have the same parent domain, and in tokens otherwise.

/** @typedef {import('../sluice').components['schemas']} Schemas */

/** @type {{sluice: string, api: string, cookies: boolean}} */
export const config = await (await fetch('config.json')).json();

/** A response with an error status. */
export class Failure extends Error {
  /** @param {number} status @param {Partial<Schemas['Problem']>} problem */
  constructor(status, problem) {
    super(problem.errors?.map(({ field, detail }) => `${field} ${detail}`).join('; ') ?? problem.detail);
    this.status = status;
    this.problem = problem;
  }
}

/** @param {unknown} error @param {string} code @returns {error is Failure} */
export const hasCode = (error, code) => error instanceof Failure && error.problem.code === code;

/** The access token, or with cookies the CSRF token. It is empty after a reload, and while nobody is signed in. */
let proof = '';

/** The id of the user for whom this tab acts. Tabs share the session, so another tab can replace it with another user's. */
let user = '';

/** The id of the organization that this tab has chosen. Another tab can switch the session, and this tab then switches it back. */
export let team = '';

export const isSignedIn = () => proof !== '';

const tabs = new BroadcastChannel('session');

/** Calls back when another tab has signed in or out. This tab has forgotten its user by then. @param {() => void} callback */
export function onSessionChange(callback) {
  tabs.addEventListener('message', () => {
    [proof, user, team] = ['', '', ''];
    callback();
  });
}

/** @param {string} method @param {string} url a path is below /api/v1 @param {object} [body] @param {string} [sent] @returns {Promise<any>} */
async function send(method, url, body, sent) {
  const headers = new Headers(body && { 'Content-Type': 'application/json' });
  if (config.cookies) headers.set('X-Session-Mode', 'cookie');
  if (sent && config.cookies) headers.set('X-CSRF-Token', sent);
  if (sent && !config.cookies) headers.set('Authorization', `Bearer ${sent}`);
  const response = await fetch(url.startsWith('/') ? `${config.sluice}/api/v1${url}` : url, {
    method,
    headers,
    body: JSON.stringify(body),
    credentials: config.cookies ? 'include' : 'omit',
  });
  const result = response.status === 204 ? undefined : await response.json();
  if (!response.ok) throw new Failure(response.status, result);
  return result;
}

/** Makes a call that returns a session: register, login, exchange or refresh. @param {string} path @param {object} body */
export async function begin(path, body) {
  /** @type {Schemas['Tokens'] & {mail_sent?: boolean}} */
  const session = await send('POST', path, body);
  if (!config.cookies) localStorage.setItem('refresh_token', session.refresh_token);
  const next = session.csrf_token ?? session.token;
  const { user: { id }, auth } = await send('GET', '/auth/me', undefined, next);
  if (path === '/auth/refresh' && user && user !== id) {
    proof = '';
    throw new Error('another user has signed in at another tab, so nothing was changed: reload this page');
  }
  [proof, user, team] = [next, id, auth.organization_id];
  if (path !== '/auth/refresh') tabs.postMessage('signed in');
  return session;
}

/** Forgets a session that has ended, in all tabs. */
export function forget() {
  localStorage.removeItem('refresh_token');
  if (user) tabs.postMessage('signed out');
  [proof, user, team] = ['', '', ''];
}

/** Renews the session, or forgets it if it has ended. Several tabs may do that at once. @param {string} [organization] to switch to */
export async function refresh(organization = team || undefined) {
  const token = localStorage.getItem('refresh_token') ?? undefined;
  if (!token && !config.cookies) return forget();
  try {
    await begin('/auth/refresh', { refresh_token: token, organization_id: organization });
  } catch (error) {
    if (!(error instanceof Failure) || error.status !== 401) throw error;
    if (error.problem.code !== 'membership_ended') return forget();
    alert('You are no longer a member of that team. You now see your own notes.');
    await refresh(error.problem.personal_organization_id);
  }
}

/** Calls Sluice or the API, and renews the session if that is needed. @param {string} method @param {string} url @param {object} [body] */
export async function call(method, url, body) {
  try {
    return await send(method, url, body, proof);
  } catch (error) {
    if (hasCode(error, 'csrf_failed')) {
      await refresh();
      throw new Error('another tab has begun a new session, so nothing was changed: try again');
    }
    // Other codes of a 401, such as invalid_credentials, are about a mistyped password. The session is still valid then.
    if (!['invalid_credential', 'authentication_required', 'other_team'].some((code) => hasCode(error, code))) throw error;
    await refresh();
    if (!isSignedIn()) throw error;
    return send(method, url, body, proof);
  }
}

/** @param {Uint8Array} bytes */
const base64url = (bytes) => btoa(String.fromCharCode(...bytes)).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
const random = () => base64url(crypto.getRandomValues(new Uint8Array(32)));

/** Returns the parameters with which a sign-in or a link at a provider begins, and remembers them in this tab. @param {'signIn' | 'link'} purpose */
export async function prepareProvider(purpose) {
  const [state, verifier] = [random(), random()];
  sessionStorage.setItem('provider', JSON.stringify({ purpose, state, verifier }));
  const hash = await crypto.subtle.digest('SHA-256', new TextEncoder().encode(verifier));
  return { redirect_uri: location.origin + location.pathname, response_mode: 'code', state, code_challenge: base64url(new Uint8Array(hash)) };
}

/** Checks what the provider's sign-in has returned, and returns the body that redeems it. @param {URLSearchParams} query */
export function finishProvider(query) {
  const { purpose, state, verifier } = JSON.parse(sessionStorage.getItem('provider') ?? '{}');
  sessionStorage.removeItem('provider');
  if (query.get('state') !== state) throw new Error('this sign-in did not begin in this tab');
  if (query.has('error')) throw new Error(query.get('error_description') ?? 'the sign-in has failed');
  return { purpose, body: { code: query.get('code'), code_verifier: verifier } };
}
