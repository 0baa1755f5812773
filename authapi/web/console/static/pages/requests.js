// The latest requests of all nodes, for operators. The filters are in the address. A list stands still, so that a row can be clicked.

import { admin, isOperator } from '../api.js';
import { bytes, count, duration } from '../format.js';
import { named, organizationField } from '../names.js';
import { filters } from '../secret.js';
import { reload, useData } from '../state.js';
import { button, card, choice, code, component, empty, facts, field, heading, html, link, loaded, note, small, table, tag, time } from '../view.js';
import { to } from '../viewer.js';

/** @typedef {{org?: string, key_id?: string, owner?: string, route?: string, status?: string}} Filter */

const statuses = { '': { label: 'All' }, failed: { label: 'Failed' } };

/** The links that choose a status. None is marked if the address has another one. */
const statusChoice = (status = '') => choice('status', statuses, new Map(Object.entries(statuses)).get(status) ?? {});

export const requests = (/** @type {Place} */ { query: { org = '', key_id, owner, route, status } }) => [
  heading('Requests', statusChoice(status), button('Refresh', reload)),
  filters([
    field({ label: 'Owner', name: 'owner', value: owner }),
    field({ label: 'Key id', name: 'key_id', value: key_id }),
    field({ label: 'Route', name: 'route', value: route }),
    field({ label: 'Status', name: 'status', value: status, placeholder: '429, 5xx or failed' }),
    organizationField({ name: 'org', value: org }),
  ]),
  card('', list({ filter: { org, key_id, owner, route, status }, limit: 50 })),
];

/** The card on the page of a key or an owner. @param {Filter} filter @param {string} [status] */
export const latestRequests = (filter, status = '') => isOperator() && card('Latest requests',
  list({ filter: { ...filter, status }, limit: 10 }),
  statusChoice(status), link('More', to('requests', { ...filter, status }), 'button'));

const list = component((/** @type {{filter: Filter, limit: number}} */ { filter, limit }) => {
  const { org, ...rest } = filter;
  const state = useData(() => admin('GET /v1/requests', { query: { organization_id: org, ...rest, limit } }).send(), filter);
  return loaded(state, ({ data, more, since, missing_nodes }) => [
    missing_nodes.length > 0 && note(`No response from ${missing_nodes.join(', ')}. The requests there are missing.`, 'warn'),
    data.length ? table('Requests', data, [
      ['Time', 4.6, (r) => [time(r.time), small(r.node)]],
      ['Request', 7.4, (r) => [r.request_id ? link(target(r), to('why', { subject: r.request_id, kind: 'request' })) : target(r), small(r.route && `route ${r.route}`)], 'wide'],
      ['Response', 5, (r) => [statusTag(r), ' ', r.code, small(r.refused_by && `by ${r.refused_by.join(', ')}`)]],
      ['Duration', 2.4, (r) => duration((r.duration_ms ?? 0) / 1000), 'number'],
      ['From', 5, (r) => [!filter.key_id && caller(r), small(r.client)], 'wide'],
    ]) : empty('No requests', 'No node remembers a request that matches.'),
    since && small([more && `These are the latest ${data.length}. `, 'The records go back to ', time(since), '.']),
  ]);
});

/** A caller's text, which cannot turn the direction of the text around it. @param {string} text */
const isolated = (text) => code(html`<bdi dir="ltr">${text}</bdi>`);

/** @param {RequestRecord} r */
const target = (r) => isolated([r.method, r.path].filter(Boolean).join(' ') || 'unreadable');

/** @param {RequestRecord} r */
const statusTag = ({ status, code }) => tag(String(status), status >= 500 ? 'bad' : status >= 400 || code ? 'warn' : 'good');

/** A user without an organization belongs to another issuer. @param {Pick<RequestRecord, 'key_id' | 'user_id' | 'organization_id' | 'issuer'>} r */
export function caller({ key_id, user_id, organization_id, issuer }) {
  if (key_id) return named(key_id);
  return user_id && (organization_id && !issuer ? named(user_id) : [isolated(user_id), issuer && small(issuer)]);
}

/** Says who has answered a request, and how. @param {RequestRecord} r */
export function outcome({ status, code, refused_by, upstream }) {
  if (refused_by) return `Refused by ${refused_by.map((policy) => `“${policy}”`).join(' and ')}`;
  if (code === 'client_closed' && status !== 499) return `Admitted, and the upstream returned ${status}, but the client left before the end`;
  if (code === 'client_closed') return 'The client left before it got a response';
  if (code === 'answer_broken_off') return `Admitted, and the upstream returned ${status}, but its response was cut off`;
  if (code) return `${upstream ? 'Admitted, but ' : ''}Sluice returned ${status}: ${code}`;
  if (upstream) return `Admitted, and the upstream returned ${status}`;
  return status < 400 ? `Admitted, and Sluice returned ${status}` : `Sluice returned ${status}`;
}

/** All that a node knows of one request. @param {RequestRecord} r */
export const recordCard = (r) => card('The request', facts({
  Request: target(r),
  Response: [statusTag(r), small(outcome(r))],
  Setting: r.setting && code(r.setting),
  'Counted by': r.values && isolated(r.values),
  'Shadow policies that would refuse it': r.shadow_refused_by?.join(', '),
  Ended: [time(r.time), small(`on ${r.node}, after ${duration((r.duration_ms ?? 0) / 1000)}`)],
  From: [caller(r), small(r.client)],
  Host: r.host && isolated(r.host),
  Route: r.route,
  Upstream: r.upstream,
  'Size of the response': r.bytes ? bytes(r.bytes) : '',
  Cost: r.costs?.map((c) => html`<div>${count(c.units ?? 0, 'unit')} of “${c.policy}” (${c.basis})</div>`),
}), r.request_id && code(r.request_id));
