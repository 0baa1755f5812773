// A user's own e-mail address: verifying it, changing it, and the account that is locked until then.

import { api, session } from '../api.js';
import { useLayoutEffect, useState } from '../lib/hooks.js';
import { finishMailedLink, forgetMailedLink, mailedLink } from '../mail.js';
import { useData } from '../state.js';
import { button, card, component, facts, failure, field, focusTitle, heading, html, loaded, note, row, submit, useAction, verifiedTag } from '../view.js';
import { account, loadAccount } from '../viewer.js';
import { mailWithheld, passwordField } from './signin.js';

const path = '/api/v1/auth/me/email';

/** Shows the address, and asks for the mails that verify or change it. */
export const ownAddress = component((/** @type {{user: Schemas['User']}} */ { user }) => {
  const [changing, setChanging] = useState(false);
  const [sent, setSent] = useState('');
  const { busy, error, run } = useAction();

  /** @param {{email?: string, password?: string}} body */
  async function ask(body) {
    setSent('');
    const withheld = (await api('post', path, { body }).send()).mail_sent === false;
    mailWithheld.set(withheld);
    await loadAccount(); // a locked account's correction usually takes effect at once
    setChanging(false);
    if (withheld) return;
    const present = account.get()?.user.email;
    const waits = body.email && present === user.email && body.email.toLowerCase() !== present;
    setSent(waits ? `A link is on its way to ${body.email}. Open it in this browser to finish the change.` : `A link is on its way to ${present}.`);
  }
  return html`
    <form class="stack factor" onSubmit=${submit(({ email, password }) => run(() => ask({ email, password: password || undefined })))}>
      ${facts({ 'E-mail': user.email ? [user.email, ' ', verifiedTag(user.email_verified)] : 'none' })}
      ${changing && [field({ label: 'New e-mail', name: 'email', type: 'email', autocomplete: 'email', required: true }), passwordField('Your password')]}
      <div role="status">${sent && note(sent, 'good')}</div>
      ${failure(error)}
      ${session.get()?.mail && row(
        changing && html`<button class="primary" aria-disabled=${busy}>Send a link to the new address</button>`,
        !changing && user.email && !user.email_verified && button('Send a new link', () => run(() => ask({}))),
        button(changing ? 'Cancel' : 'Change the address', () => setChanging(!changing)),
      )}
    </form>`;
});

const deleteAccount = component(() => {
  const { busy, error, run } = useAction();
  /** @param {Values} values */
  async function remove({ password }) {
    await api('delete', '/api/v1/auth/me', { body: { password: password || undefined } }).send();
    location.replace(location.pathname);
  }
  return html`<details class="card">
    <summary>Delete this account</summary>
    <form class="stack" onSubmit=${submit((values) => run(() => remove(values)))}>
      <p>This cannot be undone, and the user name stays taken.</p>
      ${passwordField()}${failure(error)}
      <div class="row"><button class="primary bad" aria-disabled=${busy}>Delete the account</button></div>
    </form>
  </details>`;
});

/** All that an account can do until its address is verified. */
export const locked = component((/** @type {{user: Schemas['User']}} */ { user }) => {
  const { error, run } = useAction();
  const withheld = mailWithheld.use();
  async function check() {
    await loadAccount();
    if (account.get()?.user.must_verify_email) throw new Error('The address is not verified yet.');
  }
  return [
    heading('Verify your e-mail address'),
    card('', [
      withheld
        ? note('Your account is created, but no mail was sent. To use the account, ask for a new link.', 'warn')
        : html`<p>${session.get()?.mail ? 'To use your account, open the link in the mail that you have got.' : 'To use your account, ask an operator to verify your address.'}</p>`,
      ownAddress({ user }),
      failure(error),
      button('Continue', () => run(check), { look: 'primary' }),
    ]),
    deleteAccount({}),
  ];
});

/** The page on which a mailed link ends. Most readers come from an application whose address the console does not know. `next` replaces the ways out. */
export const linkResult = component((/** @type {{title: string, body: View, next?: View}} */ { title, body, next }) => {
  useLayoutEffect(focusTitle, [title]);
  return card('', [
    heading(title),
    body,
    next || [html`<p>You can close this tab, and go back to your application.</p>`, button('Open the console', forgetMailedLink)],
  ]);
});

export const addressVerified = component((/** @type {{user: Schemas['User']}} */ { user }) => {
  // An invitation is a likely reason to verify. Looking for one fails if the user must set up a second factor first.
  const state = useData(() => api('get', '/api/v1/auth/me/invitations', {}).send().then((page) => page.data.length > 0, () => false));
  return loaded(state, (invited) => linkResult({
    title: 'Your address is verified',
    body: note(`${user.email} is your verified address.`, 'good'),
    next: invited && button('See your invitation', () => mailedLink.set({ kind: 'invitation', code: '' }), { look: 'primary' }),
  }));
});

/** @param {Schemas['User']} user */
const addressUnchanged = (user) => linkResult({
  title: 'This link has changed nothing',
  body: [
    user.email && note(user.email_verified ? `${user.email} is already your verified address.` : `${user.email} is not verified yet.`),
    html`<p>The link is used or expired, or belongs to another account. A link for a change of address also ends if you sign out where you asked for it.</p>`,
  ],
  next: !user.email_verified && [ownAddress({ user }), button('Not now', forgetMailedLink)],
});

/** Uses the code of a mailed link, once the user says so. */
export const confirmAddress = component((/** @type {{user: Schemas['User'], code: string}} */ { user, code }) => {
  const [refused, setRefused] = useState(false);
  const { busy, error, run } = useAction();
  async function confirm() {
    const verified = await api('put', path, { body: { code } }).send().catch((/** @type {Failure} */ error) => {
      if (!error.fields.some((f) => f.field === 'code')) throw error;
    });
    await loadAccount();
    if (verified) finishMailedLink();
    else setRefused(true);
  }
  if (refused) return addressUnchanged(user);
  return html`<form class="card" onSubmit=${submit(() => run(confirm))}>
    ${heading('Confirm your e-mail address')}
    <p>You are signed in as <strong>${user.email || user.username}</strong>. If the mail is for another account, sign out first.</p>
    ${failure(error)}
    <button class="primary" aria-disabled=${busy}>Confirm the address</button>
    ${button('Not now', forgetMailedLink)}
  </form>`;
});
