// A user's own address, password and second factor. These forms use no dialog, because a dialog would show the password in its shell command.

import { api, session } from '../api.js';
import { announce } from '../change.js';
import { useLayoutEffect, useRef, useState } from '../lib/hooks.js';
import { card, component, copyable, facts, failure, field, focusTitle, heading, html, note, submit, time, useAction } from '../view.js';
import { account, loadAccount, mustEnrol } from '../viewer.js';
import { ownAddress } from './address.js';
import { codeField, passwordField } from './signin.js';

const path = '/api/v1/auth/me/totp';

/** Draws a PNG image that is given in base64. The content security policy allows no data URLs. */
const qrCode = component((/** @type {{png: string}} */ { png }) => {
  const canvas = useRef(/** @type {HTMLCanvasElement | null} */ (null));
  useLayoutEffect(() => {
    const file = new Blob([Uint8Array.from(atob(png), (c) => c.charCodeAt(0))]);
    createImageBitmap(file).then((image) => canvas.current?.getContext('2d')?.drawImage(image, 0, 0, 280, 280));
  }, [png]);
  return html`<canvas ref=${canvas} class="qr" width="280" height="280" role="img" aria-label="QR code for the authenticator app" />`;
});

const secondFactor = component(() => {
  const factor = account.use()?.factor ?? null;
  const [seed, setSeed] = useState(/** @type {{secret: string, qr_code: string, ticket: string} | null} */ (null));
  const [recoveryCodes, setRecoveryCodes] = useState(/** @type {string[] | null} */ (null));
  const { busy, error, run } = useAction();

  /** @param {string} action @param {View} body @param {(values: Values) => Promise<unknown>} act */
  const form = (action, body, act) => html`
    <form class="stack factor" key=${action} onSubmit=${submit((values) => run(() => act(values).then(focusTitle)))}>
      ${body}${failure(error)}
      <div class="row"><button class="primary" aria-disabled=${busy}>${action}</button></div>
    </form>`;

  if (recoveryCodes) {
    return form('I have saved them', [
      note('Save these codes. If you lose your device, each one lets you sign in once. They are not shown again.', 'warn'),
      copyable({ label: 'Recovery codes', text: recoveryCodes.join('\n') }),
    ], () => loadAccount().then(() => setRecoveryCodes(null)));
  }
  if (factor) {
    return form('Turn off', [
      facts({ 'On since': time(factor.created_at), 'Recovery codes left': String(factor.recovery_codes_left) }),
      html`<p>For a new device or new recovery codes, turn it off and set it up again.</p>`,
      passwordField(),
      codeField(),
    ], ({ password, code }) => api('delete', path, { body: { password, code } }).send().then(loadAccount));
  }
  if (seed) {
    return form('Turn on', [
      html`<p>Scan this with your authenticator app, and type the code that it shows. Your other sessions will end.</p>`,
      qrCode({ png: seed.qr_code }),
      copyable({ label: 'Setup key', text: seed.secret }),
      field({ label: 'Code', name: 'code', inputmode: 'numeric', autocomplete: 'one-time-code', required: true }),
    ], async ({ code }) => {
      const answer = await api('put', path, { body: { ticket: seed.ticket, code } }).send().catch((/** @type {Failure} */ error) => {
        if (error.fields.some((f) => f.field === 'ticket')) setSeed(null);
        throw error;
      });
      setRecoveryCodes(answer.recovery_codes);
      setSeed(null);
    });
  }
  return form('Set up', [
    mustEnrol(factor) && note('This service requires a second factor.', 'warn'),
    html`<p>With a second factor, each sign-in also needs a code from an authenticator app.</p>`,
    passwordField(),
  ], ({ password }) => api('post', path, { body: { password } }).send().then(setSeed));
});

const ownPassword = component(() => {
  const [changes, setChanges] = useState(0); // a new key empties the form
  const { busy, error, run } = useAction();
  /** @param {Values} values */
  async function save({ current_password, new_password }) {
    await api('post', '/api/v1/auth/password', { body: { current_password: current_password || undefined, new_password } }).send();
    setChanges(changes + 1);
    focusTitle();
    announce('Your password is changed. Your other sessions and the invitations that you had sent have ended.');
  }
  return html`
    <form class="stack factor" key=${changes} onSubmit=${submit((values) => run(() => save(values)))}>
      ${passwordField('Current password', 'current_password')}
      ${field({ label: 'New password', name: 'new_password', type: 'password', autocomplete: 'new-password', required: true })}
      ${failure(error)}
      <div class="row"><button class="primary" aria-disabled=${busy}>Change password</button></div>
    </form>`;
});

export const ownAccount = component(() => {
  const me = account.use();
  const enrolling = mustEnrol(me?.factor ?? null);
  return [
    heading('Account'),
    me && !enrolling && card('E-mail address', ownAddress({ user: me.user })),
    card('Second factor', secondFactor({})),
    !enrolling && !session.get()?.no_passwords && card('Change your password', ownPassword({})),
  ];
});
