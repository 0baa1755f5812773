// Users sign in with a password or a provider, and operators with a token or a link.

import { useLayoutEffect, useState } from '../lib/hooks.js';
import { Failure, admin, api, session } from '../api.js';
import { mailedLink } from '../mail.js';
import { awaitingCode, comeBack, leaveFor, nameOf } from '../provider.js';
import { shared } from '../state.js';
import { button, component, failure, field, focusTitle, heading, html, note, prose, submit, useAction } from '../view.js';
import { loadSession } from '../viewer.js';

const linkFailure = shared(/** @type {Failure | undefined} */ (undefined));

/** Whether the user has just signed up, and a limit has withheld the mail. */
export const mailWithheld = shared(false);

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

export const passwordField = (label = 'Password', name = 'password') => !session.get()?.no_passwords && field({
  label, name, type: 'password', autocomplete: 'current-password',
  hint: 'Leave it empty if you sign in only through a provider.',
});

/** What the sign-in says to the reader of a mail, by the link's kind. @type {Record<string, string>} */
const reasons = {
  verify: 'Sign in to confirm your address. If you have not created an account, ignore the mail.',
  invitation: 'To see the invitation, sign in to the account that has the invited address.',
};

export const forgotten = component((/** @type {{back: () => void}} */ { back }) => {
  const [sent, setSent] = useState(false);
  const { busy, error, run } = useAction();
  useLayoutEffect(focusTitle, []);
  /** @param {Values} values */
  async function ask({ username }) {
    setSent(false);
    await api('post', '/api/v1/auth/password/forgot', { body: { username } }).send();
    setSent(true);
  }
  return html`<form class="card" onSubmit=${submit((values) => run(() => ask(values)))}>
    ${heading('Forgot your password?')}
    ${field({ label: 'User name or e-mail', name: 'username', autocomplete: 'username', required: true })}
    <div role="status">${sent && note('If this account exists and can be reset by mail, a link is on its way to its address. An earlier link works too, for an hour.', 'good')}</div>
    ${failure(error)}
    <button class="primary" aria-disabled=${busy}>Send a link</button>
    ${button('Back', back)}
  </form>`;
});

export const signIn = component((/** @type {Session} */ { door, registration_open, no_passwords, mail, providers = [] }) => {
  const [mode, setMode] = useState(/** @type {'in' | 'up' | 'new password' | 'forgot'} */ ('in'));
  const { busy, error, run } = useAction();
  const ofLink = linkFailure.use();
  const linkKind = mailedLink.use()?.kind ?? '';
  const why = reasons[linkKind];
  const up = mode === 'up';
  const [needsCode, setNeedsCode] = useState(false);
  const exchange = awaitingCode.use();
  const asksCode = !up && (needsCode || exchange !== null);
  const asksPassword = !no_passwords && !exchange;
  useLayoutEffect(() => document.getElementsByName('code')[0]?.focus(), [asksCode]);
  useLayoutEffect(() => document.getElementsByName('new_password')[0]?.focus(), [mode]);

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
      const registered = await api('post', '/api/v1/auth/register', { body: { username: username || undefined, email, password } }).send().catch((error) => {
        if (error.code !== 'email_taken' || !mail) throw error;
        throw new Failure({ code: error.code, detail: 'an account has this address' }, 'If the address is yours, sign in, or choose “Forgot your password?”.');
      });
      mailWithheld.set(registered.mail_sent === false);
    } else {
      try {
        await api('post', '/api/v1/auth/login', { body: { username, password, new_password, code } }).send();
      } catch (error) {
        const reason = /** @type {Failure} */ (error).code;
        if (reason === 'code_required') return setNeedsCode(true);
        if (reason === 'password_change_required') return setMode('new password');
        throw error;
      }
    }
    await loadSession();
    if (!session.get()?.signed_in) throw new Error('The browser did not keep the session. Allow cookies, and use the cluster’s public address.');
  }

  if (mode === 'forgot') return forgotten({ back: () => setMode('in') });
  const secret = { type: 'password', required: true };
  return html`<form class="card" onSubmit=${submit((values) => run(() => send(values)))}>
    ${heading(up ? 'Create an account' : 'Sign in')}
    ${why && !up && note(why)}
    ${linkKind === 'invitation' && !registration_open && note('You cannot sign up here. If you have no account, first ask the site’s operators for one.', 'warn')}
    ${door === 'operators' ? [
      html`<p>${prose('Run `sluice console` on a node, and open the link that it prints. Or use a token.')}</p>`,
      field({ label: 'Operator’s token', name: 'token', autocomplete: 'current-password', ...secret }),
    ] : asksPassword && [
      field({
        label: up ? 'User name' : 'User name or e-mail', name: 'username', autocomplete: 'username', required: !up, onInput: () => setNeedsCode(false),
        hint: up ? 'Leave it empty to get one from your address.' : undefined,
      }),
      up && field({ label: 'E-mail', name: 'email', type: 'email', autocomplete: 'email', required: true }),
      field({ label: 'Password', name: 'password', autocomplete: up ? 'new-password' : 'current-password', ...secret }),
      mode === 'new password' && html`<div role="status">${note('This password works only once. Choose a new one, and sign in again.')}</div>`,
      mode === 'new password' && field({ label: 'New password', name: 'new_password', autocomplete: 'new-password', ...secret }),
    ]}
    ${asksCode && codeField()}
    ${failure(error ?? ofLink)}
    ${(asksPassword || asksCode) && html`<button class="primary" aria-disabled=${busy}>${up ? 'Sign up' : 'Sign in'}</button>`}
    ${!exchange && providers.map((provider) => button(`Continue with ${nameOf(provider)}`, () => run(() => leaveFor(provider))))}
    ${no_passwords && providers.length === 0 && html`<p>${prose('Passwords are turned off. Ask an operator to list this page in `oauth.redirect_uris`.')}</p>`}
    ${mail && asksPassword && (!up || error?.code === 'email_taken') && button('Forgot your password?', () => setMode('forgot'))}
    ${registration_open && asksPassword && button(up ? 'I have an account' : 'Create an account', () => setMode(up ? 'in' : 'up'))}
  </form>`;
});
