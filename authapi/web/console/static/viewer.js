// Who is looking, at which organization, and what they may do. The pages hide what the node would refuse.

import { admin, api, everything, isOperator, session } from './api.js';
import { href, place, shared } from './state.js';

export const account = shared(/** @type {{user: Schemas['User'], organizations: Organization[], factor: Schemas['Me']['second_factor']} | null} */ (null));

/** Whether the user can do nothing but set up a second factor. @param {Schemas['Me']['second_factor']} factor */
export const mustEnrol = (factor) => session.get()?.require_second_factor && !factor;

export async function loadAccount() {
  const { user, auth, second_factor: factor } = await api('get', '/api/v1/auth/me', {}).send();
  const organizations = [];
  if (!user?.must_verify_email && !mustEnrol(factor)) {
    for await (const page of everything((cursor) => api('get', '/api/v1/organizations', { query: { limit: 200, cursor } }))) organizations.push(...page.data);
  }
  // A session in a disabled organization cannot work in the user's other ones.
  const usable = organizations.find((o) => !o.disabled_at);
  if (usable && organizations.some((o) => o.id === auth.organization_id && o.disabled_at)) {
    await api('post', '/api/v1/auth/refresh', { body: { organization_id: usable.id } }).send();
  }
  const now = session.get();
  if (now && now.user_id !== user?.id) session.set({ ...now, user_id: user?.id });
  account.set(user && { user, organizations, factor });
}

export async function loadSession() {
  session.set(await admin('GET /console/session').send());
}

/** The organization in the address. Without one, operators see all, and users see a team that they manage, or else their own. @returns {string} */
export function organizationID() {
  const { page, id, query } = place.get();
  const mine = account.get()?.organizations ?? [];
  const managed = mine.filter((o) => mayInspect(o.id));
  const usual = managed.find((o) => o.seller) ?? managed.find((o) => !o.personal || o.role === 'admin') ?? managed[0] ?? mine.find((o) => !o.disabled_at) ?? mine[0];
  return (page === 'organizations' && id) || query.org || (usual?.id ?? '');
}

export const roleIn = (id = organizationID()) => account.get()?.organizations.find((o) => o.id === id)?.role;

/** Whether the viewer may read the organization's keys, use and audit log. */
export const mayInspect = (id = organizationID()) =>
  isOperator() || Boolean(account.get()?.organizations.some((o) => o.id === id && !o.disabled_at && (o.role === 'owner' || o.role === 'admin')));

export const mayOperate = () => session.get()?.role === 'operate';

export const mayManage = (id = organizationID()) => (isOperator() ? mayOperate() : mayInspect(id));

/** The address of a page. A user's names the organization, so that colleagues see the same. @param {string} path @param {Query} query */
export const to = (path, query = {}) => href(path, { org: isOperator() ? '' : organizationID(), ...query });
