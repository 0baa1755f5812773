// The link from a mail that has opened this tab. Opening it changes nothing, because mail scanners open links: a page asks first.

import { shared } from './state.js';

/** @typedef {{kind: string, code: string, used?: boolean}} MailedLink */

const stored = 'sluice-mailed-link';

/** The link waits in the tab's storage, so that it outlasts a reload, a sign-out and a visit to a provider. */
export const mailedLink = shared(/** @type {MailedLink | null} */ (JSON.parse(sessionStorage.getItem(stored) ?? 'null')));

/** Takes a mailed link out of the address, so that its code stays out of bookmarks and screenshots. */
export function takeMailedLink() {
  const { kind, code = '' } = Object.fromEntries(new URLSearchParams(location.hash.slice(1)));
  if (!['verify', 'reset', 'invitation'].includes(kind)) return;
  history.replaceState(null, '', location.pathname);
  sessionStorage.setItem(stored, JSON.stringify({ kind, code }));
  mailedLink.set({ kind, code });
}

/** Keeps the page with the link's result open, but a reload no longer asks to use the link. */
export function finishMailedLink() {
  const link = mailedLink.get();
  sessionStorage.removeItem(stored);
  mailedLink.set(link && { ...link, used: true });
}

export function forgetMailedLink() {
  sessionStorage.removeItem(stored);
  mailedLink.set(null);
}
