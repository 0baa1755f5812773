// The page that an invitation's link opens. The link names no invitation, so the page shows all that wait for the user.

import { api } from '../api.js';
import { useState } from '../lib/hooks.js';
import { forgetMailedLink } from '../mail.js';
import { reload, useList } from '../state.js';
import { button, card, component, facts, failure, heading, html, loaded, note, row, table, time, useAction } from '../view.js';
import { account } from '../viewer.js';
import { linkResult, ownAddress } from './address.js';

/** @param {Schemas['Invitation']} invitation */
export const senderOf = (invitation) => invitation.sender_email ?? 'no verified address';

/** @param {Schemas['User']} user */
function nothingWaits(user) {
  if (!user.email_verified) {
    return linkResult({
      title: 'Verify your address to see the invitation',
      body: [html`<p>If the mail went to another address, sign out first.</p>`, ownAddress({ user })],
      next: button('Not now', forgetMailedLink),
    });
  }
  const joined = account.get()?.organizations.filter((o) => !o.personal || o.role !== 'owner') ?? [];
  return linkResult({
    title: 'No invitation is open',
    body: [
      joined.length > 0 && [
        html`<p>If you have accepted it already, its organization is in this list.</p>`,
        table('Your organizations', joined, [['You are a member of', 2, (o) => o.name], ['Role', 1, (o) => o.role]]),
      ],
      html`<p>An invitation ends if it expires, if it is declined or withdrawn, or if its sender’s password, key or rights change. The sender can invite you again.</p>`,
      html`<p>You are signed in as <strong>${user.email}</strong>. If the mail went to another address, sign out first.</p>`,
    ],
  });
}

export const invited = component((/** @type {{user: Schemas['User']}} */ { user }) => {
  const list = useList((cursor) => api('get', '/api/v1/auth/me/invitations', { query: { cursor } }).send());
  const [result, setResult] = useState(/** @type {{title: string, text: string} | null} */ (null));
  const { error, run } = useAction();

  /** @param {Schemas['Invitation']} invitation */
  function offer(invitation) {
    const { organization_id: id, organization_name: name, role, expires_at } = invitation;
    async function accept() {
      const member = await api('post', '/api/v1/auth/me/invitations/{id}/accept', { path: { id } }).send();
      setResult({ title: 'The invitation is accepted', text: `You have joined “${name}”, with the role ${member.role}.` });
      reload();
    }
    async function decline() {
      await api('delete', '/api/v1/auth/me/invitations/{id}', { path: { id } }).send();
      setResult({ title: 'The invitation is declined', text: `You have declined to join “${name}”.` });
      reload();
    }
    return html`<div class="stack" key=${id}>
      ${facts({ Organization: name, From: senderOf(invitation), Role: role, Expires: time(expires_at) })}
      ${row(button('Accept', () => run(accept), { look: 'primary', of: name }), button('Decline', () => run(decline), { of: name }))}
    </div>`;
  }
  return loaded(list, (open) => {
    const outcome = result && note(result.text, 'good');
    if (open.length === 0) return result ? linkResult({ title: result.title, body: outcome }) : nothingWaits(user);
    return card('', [
      heading('You are invited'),
      html`<div role="status">${outcome}</div>`,
      html`<p>Anyone can give an organization any name, so check who has sent the invitation.</p>`,
      failure(error),
      open.map(offer),
      list.next && button('Next page', list.next),
      button('Not now', forgetMailedLink),
    ]);
  });
});
