// Users sign in with a password or a provider, and operators with a token or a link.

import { useLayoutEffect, useState } from '../lib/hooks.js';
import { admin, api, session } from '../api.js';
import { awaitingCode, comeBack, leaveFor, nameOf } from '../provider.js';
import { shared } from '../state.js';
import { button, component, failure, field, heading, html, prose, submit, useAction } from '../view.js';
import { loadSession } from '../viewer.js';

const linkFailure = shared(/** @type {Failure | undefined} */ (undefined));

/** Takes a link's code out of the address, and reports whether it has opened a session. */
export async function redeemLink() {
  const link = new URLSearchParams(location.hash.slice(1)).get('link');
  if (!link) return false;
  history.replaceState(null, '', location.pathname);
  try {
    session.set(await admin('POST /console/session', { body: { link } }).send());
    return true;
  } catch (error) {
    linkFailure.set(/** @type {Failure} */ (error));
    return false;
  }
}

/** Finds out who is signed in, after using what the address has brought. */
export async function arrive() {
  await comeBack().catch(linkFailure.set);
  if (!(await redeemLink())) await loadSession();
}

export const codeField = () =>
  field({ label: 'Code', name: 'code', autocomplete: 'one-time-code', required: true, hint: 'From your authenticator app, or a recovery code.' });

export const signIn = component((/** @type {Session} */ { door, registration_open, no_passwords, providers = [] }) => {
  const [mode, setMode] = useState(/** @type {'in' | 'up' | 'new password'} */ ('in'));
  const { busy, error, run } = useAction();
  const ofLink = linkFailure.use();
  const up = mode === 'up';
  const [needsCode, setNeedsCode] = useState(false);
  const exchange = awaitingCode.use();
  const asksCode = !up && (needsCode || exchange !== null);
  const asksPassword = !no_passwords && !exchange;
  useLayoutEffect(() => document.getElementsByName('code')[0]?.focus(), [asksCode]);

  /** @param {Values} values */
  async function send({ token, username, email, password, new_password, code }) {
    linkFailure.set(undefined);
    if (door === 'operators') {
      await admin('POST /console/session', { body: { token: token.trim() } }).send();
    } else if (exchange) {
      await api('post', '/api/v1/auth/exchange', { body: { ...exchange, totp_code: code } }).send().catch((error) => {
        if (error.code === 'invalid_code') awaitingCode.set(null); // the provider's answer has expired
        throw error;
      });
      awaitingCode.set(null);
    } else if (up) {
      await api('post', '/api/v1/auth/register', { body: { username, email, password } }).send();
    } else {
      try {
        await api('post', '/api/v1/auth/login', { body: { username, password, new_password, code } }).send();
      } catch (error) {
        const reason = /** @type {Failure} */ (error).code;
        if (reason === 'code_required') return setNeedsCode(true);
        if (reason === 'password_change_required') setMode('new password');
        throw error;
      }
    }
    await loadSession();
    if (!session.get()?.signed_in) throw new Error('The browser did not keep the session. Allow cookies, and use the cluster’s public address.');
  }

  const secret = { type: 'password', required: true };
  return html`<form class="card" onSubmit=${submit((values) => run(() => send(values)))}>
    ${heading(up ? 'Create an account' : 'Sign in')}
    ${door === 'operators' ? [
      html`<p>${prose('Run `sluice console` on a node, and open the link that it prints. Or use a token.')}</p>`,
      field({ label: 'Operator’s token', name: 'token', autocomplete: 'current-password', ...secret }),
    ] : asksPassword && [
      field({ label: up ? 'User name' : 'User name or e-mail', name: 'username', autocomplete: 'username', required: true, onInput: () => setNeedsCode(false) }),
      up && field({ label: 'E-mail', name: 'email', type: 'email', autocomplete: 'email', required: true }),
      field({ label: 'Password', name: 'password', autocomplete: up ? 'new-password' : 'current-password', ...secret }),
      mode === 'new password' && field({ label: 'New password', name: 'new_password', autocomplete: 'new-password', ...secret }),
    ]}
    ${asksCode && codeField()}
    ${failure(error ?? ofLink)}
    ${(asksPassword || asksCode) && html`<button class="primary" aria-disabled=${busy}>${up ? 'Sign up' : 'Sign in'}</button>`}
    ${!exchange && providers.map((provider) => button(`Continue with ${nameOf(provider)}`, () => run(() => leaveFor(provider))))}
    ${no_passwords && providers.length === 0 && html`<p>${prose('Passwords are turned off. Ask an operator to list this page in `oauth.redirect_uris`.')}</p>`}
    ${registration_open && asksPassword && button(up ? 'I have an account' : 'Create an account', () => setMode(up ? 'in' : 'up'))}
  </form>`;
});
