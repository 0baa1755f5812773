// Shows names in place of ids, and links them to their pages.

import { admin, api, isOperator } from './api.js';
import { generation, href, useData } from './state.js';
import { code, component, field, html, link, small } from './view.js';
import { mayInspect, organizationID, to } from './viewer.js';

/** The id of the operators' own organization. It is the same in every cluster. */
export const defaultOrganization = 'org_00000000000000000000000000';

/** @param {string} id @returns {Promise<Key>} */
export const loadKey = (id) => (isOperator() ? admin('GET /v1/keys/{id}', { path: { id } }) : api('get', '/api/v1/api-keys/{id}', { path: { id } })).send();

/** @param {string} id @returns {Promise<Organization>} */
export const loadOrganization = (id) =>
  (isOperator() ? admin('GET /v1/organizations/{id}', { path: { id } }) : api('get', '/api/v1/organizations/{id}', { path: { id } })).send();

/** @param {string} id of the organization @param {string} owner */
export function loadOwner(id, owner) {
  const input = { path: { id, owner } };
  return (isOperator() ? admin('GET /v1/organizations/{id}/owners/{owner}', input) : api('get', '/api/v1/organizations/{id}/owners/{owner}', input)).send();
}

/**
 * @param {string} id of the organization
 * @param {{search?: string, plan?: string, enabled?: boolean, cursor?: string, limit?: number, expand?: 'usage' | 'rankings' | 'choices'}} query
 * @returns {Promise<Schemas['OwnerPage']>}
 */
export function loadOwners(id, query = {}) {
  const input = { path: { id }, query: { limit: 200, ...query } };
  const call = isOperator() ? admin('GET /v1/organizations/{id}/owners', input) : api('get', '/api/v1/organizations/{id}/owners', input);
  // During an upgrade, a load balancer may send the call to a node that does not know expand.
  return call.send().catch((error) => (query.expand && error.status === 422 ? loadOwners(id, { ...query, expand: undefined }) : Promise.reject(error)));
}

/** @param {string} id @returns {Promise<{username: string}>} */
const loadUser = (id) => (isOperator()
  ? admin('GET /v1/users/{id}', { path: { id } })
  : api('get', '/api/v1/organizations/{id}/members/{user_id}', { path: { id: organizationID(), user_id: id } })).send();

/** @type {Map<string, Promise<unknown>>} */
const known = new Map();

/** Shares one call among all rows, for a minute or until the next change. A failure gives null. @template T @param {string} what @param {() => Promise<T>} load @returns {Promise<T | null>} */
function once(what, load) {
  const key = `${generation.get()} ${organizationID()} ${what}`;
  let answer = known.get(key);
  if (!answer) {
    answer = load().catch(() => null);
    known.set(key, answer);
    setTimeout(() => known.delete(key), 60000);
  }
  return /** @type {Promise<T | null>} */ (answer);
}

/** The organization's first page of owners. @param {string} org */
const firstOwners = (org) => once(`owners ${org}`, () => loadOwners(org));

/** Loads the plans and policies that a seller can give its owners. Other organizations have none. @param {string} org */
export const useChoices = (org) => useData(() => loadOwners(org, { expand: 'choices', limit: 1 }), org);

/** @param {string} org @param {string} owner */
export const ownerPage = (org, owner) => href(`owners/${encodeURIComponent(owner)}`, { org });

/** A link to an owner, by its name if it has one. */
export const ownerLink = component((/** @type {{org: string, owner: string, withID?: boolean}} */ { org, owner, withID }) => {
  const name = useData(async () => {
    if (owner === org) return null;
    const page = await firstOwners(org);
    return page?.data.find((o) => o.owner === owner) ?? (page?.next_cursor ? once(`owner ${org} ${owner}`, () => loadOwner(org, owner)) : null);
  }, [org, owner]).data?.name;
  if (owner === org) return linked(org, 'its organization'); // under scopes.self_service, an organization is its own owner
  return [html`<a href=${ownerPage(org, owner)} title=${owner}>${name ?? owner}</a>`, withID && name && small(owner)];
});

/** @param {{prefix: string}} k */
export const prefixOf = (k) => k.prefix && html`<code class="prefix">${k.prefix}…</code>`;

/** @param {string} id */
export const kindOf = (id) => /^(key|org|usr|nod)_\w{26}$/.exec(id)?.[1];

/** @param {string} id @param {View} text */
function linked(id, text) {
  const kind = kindOf(id);
  if (kind === 'key' && mayInspect()) return link(text, to(`keys/${id}`));
  if (kind === 'org') return link(text, href(`organizations/${id}`));
  return kind === 'usr' && isOperator() ? link(text, href(`users/${id}`)) : text;
}

/** @type {Values} */
const nouns = { key: 'key', org: 'organization', usr: 'user', nod: 'node' };

/** Stands for something whose name is erased, or hidden from the viewer. @param {string} id */
const nameless = (id) => `${nouns[kindOf(id) ?? '']} …${id.slice(-6)}`;

/** @param {string} id @returns {Promise<{name?: string, key?: Key}>} */
async function lookUp(id) {
  const kind = kindOf(id);
  if (kind === 'key') return loadKey(id).then((key) => ({ name: key.name, key }));
  if (kind === 'org') return loadOrganization(id);
  if (kind === 'usr') return { name: (await loadUser(id)).username };
  const cluster = isOperator() ? await once('nodes', () => admin('GET /v1/cluster').send()) : null;
  return cluster?.nodes.find((node) => node.id === id) ?? {};
}

const lookedUp = component((/** @type {{id: string}} */ { id }) => {
  const { data } = useData(() => once(id, () => lookUp(id)), id);
  const k = data?.key;
  return [linked(id, html`<span title=${id}>${data?.name || nameless(id)}</span>`), k && [' ', prefixOf(k), k.owner && small(ownerLink({ org: k.organization_id, owner: k.owner }))]];
});

/**
 * A key, user, organization or node, as a link if the viewer has a page for it. Without a name, the name is looked up, and a key
 * also shows its prefix and owner.
 * @param {string} id @param {string} [name]
 */
export const named = (id, name) => (name ? linked(id, name) : kindOf(id) ? lookedUp({ id }) : code(id));

/** The first page of all organizations, for operators. */
const loadOrganizations = () => admin('GET /v1/organizations', { query: { limit: 200 } }).send();

async function likelySeller() {
  if ((await loadOwners(defaultOrganization, { limit: 1 })).data.length) return defaultOrganization;
  const others = (await loadOrganizations()).data.filter((o) => o.id !== defaultOrganization);
  const likely = others.find((o) => o.seller) ?? others.find((o) => !o.personal) ?? others[0];
  // Otherwise "New owner" would put the first customer into some user's organization.
  return likely && (likely.seller || (await loadOwners(likely.id, { limit: 1 })).data.length) ? likely.id : defaultOrganization;
}

/** The organization in the address. An operator who has chosen none gets the one that is most likely to have customers. */
export function useSeller() {
  const chosen = organizationID();
  return useData(async () => chosen || likelySeller(), chosen);
}

/** Lets an operator choose an organization by its name. If there are too many for a menu, it takes the id. */
export const organizationField = component((/** @type {{name: string, value: string, required?: boolean}} */ props) => {
  const { data, error } = useData(loadOrganizations);
  if (error || data?.next_cursor) return field({ ...props, key: 'id', label: 'Organization', placeholder: 'its id: org_…' });
  const all = [...(data?.data ?? [])].sort((a, b) => a.name.localeCompare(b.name));
  const names = all.map((o) => [o.id, all.some((other) => other !== o && other.name === o.name) ? `${o.name} (${o.id})` : o.name]);
  const options = { '': props.required ? 'choose one' : 'all', ...(props.value && { [props.value]: props.value }), ...Object.fromEntries(names) };
  return field({ ...props, label: 'Organization', options });
});
