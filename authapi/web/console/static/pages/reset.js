// The page that the link for a forgotten password opens.

import { api, Failure } from '../api.js';
import { useLayoutEffect, useState } from '../lib/hooks.js';
import { finishMailedLink, forgetMailedLink } from '../mail.js';
import { button, code, component, failure, field, focusTitle, heading, html, note, submit, table, useAction } from '../view.js';
import { loadSession } from '../viewer.js';
import { linkResult } from './address.js';
import { codeField, forgotten } from './signin.js';

/** @param {Partial<Schemas['StandingAccess']>} stays */
const passwordChanged = ({ api_keys = [], members = [], identities = [], more }) => linkResult({
  title: 'Your password is changed',
  body: [
    note('Your earlier sessions have ended. From now on, sign in with the new password.', 'good'),
    members.length > 0 && [
      note('These people are members of your organizations. If you do not know one of them, remove that member on the console’s page Organizations.', 'warn'),
      table('Members who still have access', members, [['User', 2, (m) => m.username], ['Role', 1, (m) => m.role]]),
    ],
    api_keys.length > 0 && [
      note('These API keys still work. If you do not know one of them, revoke it on the console’s page Keys.', 'warn'),
      table('Keys that still work', api_keys, [['Name', 1, (k) => k.name], ['Begins with', 1, (k) => code(k.prefix)]]),
    ],
    identities.length > 0 && table('Providers that still sign you in', identities, [['Still signs you in', 1, (i) => i.provider], ['As', 1, (i) => i.email]]),
    more && note('There may be more keys or members. Look for them in the console.', 'warn'),
  ],
});

export const resetPassword = component((/** @type {{resetCode: string}} */ { resetCode }) => {
  const [needsCode, setNeedsCode] = useState(false);
  const [stays, setStays] = useState(/** @type {Partial<Schemas['StandingAccess']> | null} */ (null));
  const [asking, setAsking] = useState(false);
  const { busy, error, run } = useAction();
  useLayoutEffect(() => document.getElementsByName('code')[0]?.focus(), [needsCode]);
  useLayoutEffect(focusTitle, [asking]);

  /** @param {Values} values */
  async function save({ username, new_password, code }) {
    try {
      const { standing_access } = await api('post', '/api/v1/auth/login', { body: { username, password: resetCode, new_password, code } }).send();
      finishMailedLink();
      setStays(standing_access ?? {});
      await loadSession();
    } catch (thrown) {
      const reason = /** @type {Failure} */ (thrown).code;
      if (reason === 'code_required') return setNeedsCode(true);
      if (reason !== 'invalid_credentials') throw thrown;
      throw new Failure(
        { code: reason, detail: 'this link has changed nothing' },
        'The link is used or expired, or belongs to another address. If you have used it already, sign in with the password that you chose then.',
      );
    }
  }
  if (stays) return passwordChanged(stays);
  if (asking) return forgotten({ back: () => setAsking(false) });
  return html`<form class="card" onSubmit=${submit((values) => run(() => save(values)))}>
    ${heading('Choose a new password')}
    ${field({ label: 'User name or e-mail', name: 'username', autocomplete: 'username', required: true })}
    ${field({ label: 'New password', name: 'new_password', type: 'password', autocomplete: 'new-password', required: true, hint: 'All your sessions will end.' })}
    ${needsCode && codeField()}
    ${failure(error)}
    <button class="primary" aria-disabled=${busy}>Set the password</button>
    ${error?.code === 'invalid_credentials' && button('Ask for a new link', () => setAsking(true))}
    ${button('Back', forgetMailedLink)}
  </form>`;
});
