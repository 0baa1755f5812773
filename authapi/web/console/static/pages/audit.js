// The audit log. Its filters are in the address.

import { admin, api, everything, isOperator } from '../api.js';
import { fromLocal, toLocal } from '../format.js';
import { kindOf, named, organizationField, ownerLink } from '../names.js';
import { filters } from '../secret.js';
import { useList } from '../state.js';
import { button, card, component, download, empty, failure, field, heading, html, pages, small, tag, time, useAction } from '../view.js';
import { organizationID } from '../viewer.js';

/** @param {Schemas['Party']} party @param {Schemas['AuditEvent']} e */
function party({ type, id }, { organization_id: org, detail }) {
  const ownerOf = (/** @type {unknown} */ owner) => org && typeof owner === 'string' && owner && ownerLink({ org, owner });
  if (type === 'owner') return [ownerOf(id), small('owner')];
  if (type === 'balance' && detail.policy) return [`balance “${detail.policy}”`, small(ownerOf(detail.owner) || id)];
  return id && /^(key|org|usr|nod)_/.test(id) ? named(id) : html`<span title=${id}>${type.replaceAll('_', ' ')} ${id?.replace(/^[a-z]{3}_\w{20}(?=\w{6}$)/, '…')}</span>`;
}

/** @param {unknown} value */
function detailValue(value) {
  if (typeof value !== 'string') return JSON.stringify(value);
  return kindOf(value) ? named(value) : value || 'none';
}

/** @param {Schemas['AuditEvent']} e */
const details = (e) => Object.entries(e.detail)
  .filter(([, value]) => value !== e.subject.id)
  .map(([name, value], i) => [i > 0 && ' · ', `${name}: `, detailValue(value)]);

/** Returns the id of the user or key that the table shows under a name. Any other text, such as an operator's name, stays. @param {string | undefined} name */
async function idOf(name) {
  if (!name || kindOf(name)) return name;
  const id = organizationID();
  if (isOperator()) {
    const user = (await admin('GET /v1/users', { query: { search: name } }).send()).data.find(({ username }) => username === name);
    if (user) return user.id;
  } else {
    for await (const page of everything((cursor) => api('get', '/api/v1/organizations/{id}/members', { path: { id }, query: { limit: 200, cursor } }))) {
      const member = page.data.find(({ username }) => username === name);
      if (member) return member.user_id;
    }
  }
  const query = { organization_id: id, search: name };
  const keys = await (isOperator() ? admin('GET /v1/keys', { query }) : api('get', '/api/v1/api-keys', { query })).send();
  return keys.data.find((k) => k.name === name)?.id ?? name;
}

export const audit = component((/** @type {Place} */ { query }) => {
  const { event, actor, subject, about, request_id, since, until } = query;
  const result = /** @type {Schemas['AuditEvent']['result']} */ (query.result);
  const filter = { organization_id: organizationID(), event, actor, subject, about, result, request_id, since, until };
  /** @param {{actor?: string, cursor?: string, limit?: number, format?: 'ndjson'}} more */
  function read(more) {
    const input = { query: { ...filter, ...more } };
    return isOperator() ? admin('GET /v1/audit', input) : api('get', '/api/v1/audit-logs', input);
  }
  async function exportAll() {
    const parts = [];
    const by = await idOf(actor);
    if (isOperator()) {
      for await (const page of everything((cursor) => read({ actor: by, cursor, limit: 200 }))) parts.push(new Blob(page.data.map((e) => `${JSON.stringify(e)}\n`)));
    } else {
      parts.push(await read({ actor: by, format: 'ndjson' }).file());
    }
    download('audit.ndjson', parts);
  }
  const { busy, error, run } = useAction();
  return [
    heading('Audit', button(busy ? 'Exporting…' : 'Export', () => run(exportAll))),
    failure(error),
    filters([
      field({ label: 'Event', name: 'event', value: event, placeholder: 'such as api_key.*' }),
      field({ label: 'About', name: 'about', value: about, placeholder: 'an owner, or an id' }),
      field({ label: 'Actor', name: 'actor', value: actor, placeholder: 'a name or an id' }),
      field({ label: 'Subject id', name: 'subject', value: subject }),
      field({ label: 'Request id', name: 'request_id', value: request_id }),
      isOperator() && organizationField({ name: 'org', value: organizationID() }),
      field({ label: 'Result', name: 'result', value: result, options: { '': 'any', success: 'success', failure: 'failure', denied: 'denied' } }),
      field({ label: 'From', name: 'since', type: 'datetime-local', value: toLocal(since) }),
      field({ label: 'Until', name: 'until', type: 'datetime-local', value: toLocal(until) }),
    ], (v) => ({ ...v, since: fromLocal(v.since), until: fromLocal(v.until) })),
    card('', pages('Events', useList(async (cursor) => read({ actor: await idOf(actor), cursor }).send(), filter), empty('No events', 'Every change and every failed sign-in appears here. Clear a filter to see more.'), [
      ['Time', 4.5, (e) => time(e.at)],
      ['Event', 9, (e) => [
        e.event, ' ', e.result !== 'success' && tag(e.result, 'bad'),
        small(details(e)),
      ], 'wide'],
      ['Actor', 3, (e) => [party(e.actor, e), small(e.ip)]],
      ['Subject', 5, (e) => party(e.subject, e)],
      isOperator() && !query.org && ['Organization', 3, (e) => e.organization_id && named(e.organization_id)],
    ])),
  ];
});
