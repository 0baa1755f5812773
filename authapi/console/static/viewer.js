// Who is looking, at which organization, and what they may do. The pages hide what the node would refuse.

import { admin, api, everything, isOperator, session } from './api.js';
import { href, place, shared } from './state.js';
import { code, link } from './view.js';

export const account = shared(/** @type {{user: Schemas['User'], organizations: Organization[]} | null} */ (null));

export async function loadAccount() {
  const { user } = await api('get', '/api/v1/auth/me', {}).send();
  const organizations = [];
  for await (const page of everything((cursor) => api('get', '/api/v1/organizations', { query: { limit: 200, cursor } }))) organizations.push(...page);
  account.set(user && { user, organizations });
}

export async function loadSession() {
  session.set(await admin('GET /console/session').send());
}

/** The organization in the address. Without one, users see their own and operators see all. */
export function organizationID() {
  const { page, id, query } = place.get();
  const mine = account.get()?.organizations ?? [];
  return (page === 'organizations' && id) || query.org || ((mine.find((o) => o.personal && o.role === 'owner') ?? mine[0])?.id ?? '');
}

export const roleIn = (id = organizationID()) => account.get()?.organizations.find((o) => o.id === id)?.role;

/** Whether the viewer may read the organization's keys, use and audit log. */
export const mayInspect = (id = organizationID()) => isOperator() || roleIn(id) === 'owner' || roleIn(id) === 'admin';

export const mayOperate = () => session.get()?.role === 'operate';

export const mayManage = (id = organizationID()) => (isOperator() ? mayOperate() : mayInspect(id));

/** The address of a page. A user's names the organization, so that colleagues see the same. @param {string} path @param {Query} query */
export const to = (path, query = {}) => href(path, { org: isOperator() ? '' : organizationID(), ...query });

/** A link to the page of a key, user or organization, if the viewer has such a page. @param {string} id @param {View} text */
export function named(id, text = code(id)) {
  const kind = /^(key|org|usr)_\w{26}$/.exec(id)?.[1];
  if (kind === 'key' && mayInspect()) return link(text, to(`keys/${id}`));
  if (kind === 'org') return link(text, href(`organizations/${id}`));
  return kind === 'usr' && isOperator() ? link(text, href(`people/${id}`)) : text;
}
