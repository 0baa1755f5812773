// Sign-in through a provider. The code that comes back is worth nothing without the verifier, which stays in this tab.

import { Failure, api, publicURL } from './api.js';
import { search, shared } from './state.js';

const pending = 'sluice-sign-in';

/** A sign-in that the provider has confirmed, and that waits for a code of the second factor. */
export const awaitingCode = shared(/** @type {{code: string, code_verifier: string} | null} */ (null));

/** @param {Uint8Array} bytes */
const base64url = (bytes) => btoa(String.fromCharCode(...bytes)).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');

const random = () => base64url(crypto.getRandomValues(new Uint8Array(32)));

/** @param {string} provider */
export const nameOf = (provider) => (provider === 'github' ? 'GitHub' : provider[0].toUpperCase() + provider.slice(1));

/** Begins at the public URL, because the provider comes back there. @param {string} provider */
export async function leaveFor(provider) {
  if (!isSecureContext) throw new Failure({ detail: 'this sign-in needs HTTPS' }, 'Open the console at its https address.');
  const [state, verifier] = [random(), random()];
  const code_challenge = base64url(new Uint8Array(await crypto.subtle.digest('SHA-256', new TextEncoder().encode(verifier))));
  sessionStorage.setItem(pending, JSON.stringify({ state, verifier, hash: location.hash }));
  const query = { redirect_uri: `${location.origin}/console/`, response_mode: 'code', state, code_challenge };
  location.assign(`${publicURL()}/api/v1/auth/${provider}${search(query)}`);
}

/** Finishes a sign-in, if the address has the answer to one. An answer that this tab has not asked for is neither used nor shown. */
export async function comeBack() {
  const { state, code, error_description } = Object.fromEntries(new URLSearchParams(location.search));
  if (!state) return;
  const begun = JSON.parse(sessionStorage.getItem(pending) ?? '{}');
  sessionStorage.removeItem(pending);
  history.replaceState(null, '', location.pathname);
  if (begun.state !== state) throw new Failure({ detail: 'this sign-in was not started in this tab' }, 'Sign in again.');
  if (begun.hash) location.replace(begun.hash);
  if (!code) throw new Failure({ detail: error_description }, 'Try again, or sign in another way.');
  const body = { code, code_verifier: begun.verifier };
  await api('post', '/api/v1/auth/exchange', { body }).send().catch((error) => {
    if (error.code !== 'code_required') throw error;
    awaitingCode.set(body);
  });
}
