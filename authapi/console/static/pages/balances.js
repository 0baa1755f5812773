// The prepaid balances of an owner or a key, with their grants and entries.

import { admin, api, isOperator } from '../api.js';
import { change } from '../change.js';
import { count, flag, fromLocal, minute, number, shell } from '../format.js';
import { live, useData, useList } from '../state.js';
import { button, card, component, failure, field, fields, figures, html, loaded, note, pages, small, table, time } from '../view.js';

/** @typedef {Schemas['Balance']} Balance */

/** @param {{organization_id: string, owner?: string, key_id?: string}} query */
const loadBalances = (query) => (isOperator() ? admin('GET /v1/balances', { query }) : api('get', '/api/v1/balances', { query })).send();

export const balances = component((/** @type {{org: string, owner?: string, keyID?: string, mayGrant: boolean}} */ { org, owner, keyID, mayGrant }) => {
  const { data, error } = useData(() => loadBalances({ organization_id: org, owner, key_id: keyID }), [org, owner, keyID]);
  if (!data) return error?.passing && failure(error); // a cluster that is being upgraded has no balances
  const control = owner && mayGrant && button('New balance', () => create(org, owner));
  if (!data.data.length) return control && card('Balances', small('None. A balance holds units that the owner has paid for in advance.'), control);
  return data.data.map(({ id, policy }, i) => balance({ key: id, id, policy, mayGrant, control: i === 0 && control }));
});

/** Reads the balance by its id, because only those figures are exact. */
const balance = component((/** @type {{id: string, policy: string, mayGrant: boolean, control: View}} */ { id, policy, mayGrant, control }) => {
  const path = { id };
  const state = useData(() => (isOperator() ? admin('GET /v1/balances/{id}', { path }) : api('get', '/api/v1/balances/{id}', { path })).send(), id, 5 * live);
  const entries = useList((cursor) => {
    const input = { path, query: { cursor, limit: 20 } };
    return (isOperator() ? admin('GET /v1/balances/{id}/entries', input) : api('get', '/api/v1/balances/{id}/entries', input)).send();
  }, [id, state.data?.granted, state.data?.grants.length]);
  return card(`Balance “${policy}”`, loaded(state, (b) => [
    statement(b),
    !b.complete && note('A node does not respond, so more may have been spent.', 'warn'),
    b.grants.length > 0 && table(`Grants of ${policy}`, b.grants, [
      ['Grant', 4, (g) => g.reference || 'refill'],
      ['Amount', 2, (g) => number(g.amount), 'number'],
      ['Remaining', 2, (g) => number(g.remaining), 'number'],
      ['Created', 3, (g) => time(g.created_at, minute)],
      ['Expires', 3, (g) => time(g.expires_at, minute)],
    ]),
    html`<details><summary>Entries</summary><div class="stack">${pages(`Entries of ${policy}`, entries, small('Nothing was granted yet.'), [
      ['Grant', 4, (e) => e.reference, 'wide'],
      ['Amount', 2, (e) => number(e.amount), 'number'],
      ['Kind', 2, (e) => e.kind.replace('_', ' '), 'number'],
      ['Time', 6, (e) => time(e.created_at)],
    ])}</div></details>`,
  ]), control, mayGrant && button('Grant', () => grant(id, policy), { of: policy }));
});

/** @param {Balance} b */
function statement(b) {
  /** @type {[string, number, string][]} */
  const rare = [['Owed', b.owed, 'the next grant pays it'], ['In doubt', b.in_doubt, 'a node may have spent it'], ['Expired', b.expired, 'units'], ['Withdrawn', b.withdrawn, 'units']];
  return figures([
    ['Remaining', number(b.remaining), b.low_at ? `low at ${number(b.low_at)}` : 'units', b.remaining <= (b.low_at ?? 0) ? 'warn' : undefined],
    ['Granted', number(b.granted), b.refill ? `refill: ${number(b.refill.amount)} a ${b.refill.window}` : 'units in all'],
    ['Spent', number(b.spent), 'units'],
    ['Held', number(b.held), 'for running requests'],
    ...rare.filter(([, n]) => n).map(([name, n, detail]) => /** @type {[string, string, string]} */ ([name, number(n), detail])),
  ]);
}

/** Suggests the policies of the other owners' balances. */
const policyField = component((/** @type {{org: string}} */ { org }) => field({
  label: 'Policy', name: 'policy', required: true, hint: 'A policy by owner with `algorithm = "balance"`.',
  suggestions: useData(() => loadBalances({ organization_id: org }), org).data?.data.filter((b) => b.owner).map((b) => b.policy) ?? [],
}));

/** @param {string} org @param {string} owner */
const create = (org, owner) => change({
  title: 'New balance', action: 'Create', effect: 'The balance is empty until you grant units.', body: policyField({ org }),
  call({ policy }) {
    const body = { organization_id: org, owner, policy };
    return isOperator() ? admin('POST /v1/balances', { body }) : api('post', '/api/v1/balances', { body });
  },
  command: ({ policy }) => isOperator() && shell('sluice', 'balance', 'create', org, policy || 'POLICY', flag('owner', owner)),
  done: () => 'The balance was created.',
});

/** @param {string} id @param {string} policy */
const grant = (id, policy) => change({
  title: `Grant units of “${policy}”`, action: 'Grant', effect: 'The units can be spent immediately.',
  body: [
    fields(
      field({ label: 'Amount', name: 'amount', type: 'number', min: 1, max: Number.MAX_SAFE_INTEGER, required: true }),
      field({ label: 'Expires', name: 'expires_at', type: 'datetime-local', hint: 'Leave it empty for never.' })),
    field({ label: 'Reference', name: 'reference', required: true, hint: 'Such as the id of a payment or a ticket. Each reference counts only once.' }),
  ],
  call(v) {
    const input = { path: { id }, body: { amount: +v.amount, reference: v.reference, expires_at: fromLocal(v.expires_at) } };
    return isOperator() ? admin('POST /v1/balances/{id}/grants', input) : api('post', '/api/v1/balances/{id}/grants', input);
  },
  command: (v) => isOperator() && shell('sluice', 'balance', 'grant', id, v.amount || 'AMOUNT', flag('reference', v.reference), flag('expires', fromLocal(v.expires_at))),
  done: (g) => `“${g.reference}” granted ${count(g.amount, 'unit')} on ${minute(g.created_at)}.`,
});
