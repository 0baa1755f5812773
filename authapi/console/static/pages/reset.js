// The page that the link for a forgotten password opens.

import { api } from '../api.js';
import { useLayoutEffect, useState } from '../lib/hooks.js';
import { forgetMailedLink } from '../mail.js';
import { button, card, code, component, failure, field, focusTitle, heading, html, note, submit, table, useAction } from '../view.js';
import { loadSession } from '../viewer.js';
import { codeField } from './signin.js';

/** @param {Schemas['StandingAccess']} stays */
const standingKeys = ({ api_keys, more }) => card('', [
  heading('Your password is changed'),
  note('These API keys still work. If you do not know one of them, revoke it on the page Keys.', 'warn'),
  table('Keys that still work', api_keys, [['Name', 1, (k) => k.name], ['Begins with', 1, (k) => code(k.prefix)]]),
  more && html`<p>There may be more.</p>`,
  button('Continue', forgetMailedLink, { look: 'primary' }),
]);

export const resetPassword = component((/** @type {{resetCode: string}} */ { resetCode }) => {
  const [needsCode, setNeedsCode] = useState(false);
  const [stays, setStays] = useState(/** @type {Schemas['StandingAccess'] | null} */ (null));
  const { busy, error, run } = useAction();
  useLayoutEffect(() => document.getElementsByName('code')[0]?.focus(), [needsCode]);
  useLayoutEffect(focusTitle, [stays]);

  /** @param {Values} values */
  async function save({ username, new_password, code }) {
    try {
      const { standing_access } = await api('post', '/api/v1/auth/login', { body: { username, password: resetCode, new_password, code } }).send();
      await loadSession();
      if (standing_access?.api_keys.length) setStays(standing_access);
      else forgetMailedLink();
    } catch (thrown) {
      const reason = /** @type {Failure} */ (thrown).code;
      if (reason === 'code_required') return setNeedsCode(true);
      if (reason !== 'invalid_credentials') throw thrown;
      throw new Error('The link is used or expired, or belongs to another account. Check the address, or go back and ask for a new link.');
    }
  }
  if (stays) return standingKeys(stays);
  return html`<form class="card" onSubmit=${submit((values) => run(() => save(values)))}>
    ${heading('Choose a new password')}
    ${field({ label: 'User name or e-mail', name: 'username', autocomplete: 'username', required: true })}
    ${field({ label: 'New password', name: 'new_password', type: 'password', autocomplete: 'new-password', required: true, hint: 'All your sessions will end.' })}
    ${needsCode && codeField()}
    ${failure(error)}
    <button class="primary" aria-disabled=${busy}>Set the password</button>
    ${button('Back', forgetMailedLink)}
  </form>`;
});
