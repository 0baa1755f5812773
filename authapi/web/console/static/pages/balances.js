// The prepaid balances of an owner or a key, with their grants, refills and entries.

import { admin, api, isOperator } from '../api.js';
import { change } from '../change.js';
import { count, flag, fromLocal, minute, number, shell } from '../format.js';
import { useChoices } from '../names.js';
import { live, useData, useList } from '../state.js';
import { button, card, component, failure, field, fields, figures, html, loaded, note, pages, row, small, table, time } from '../view.js';

/** @typedef {Schemas['Balance']} Balance */

/** @param {{organization_id: string, owner?: string, key_id?: string}} query */
const loadBalances = (query) => (isOperator() ? admin('GET /v1/balances', { query }) : api('get', '/api/v1/balances', { query })).send();

/** @param {string} id @param {string | undefined} cursor @param {number} limit */
function entriesCall(id, cursor, limit) {
  const input = { path: { id }, query: { cursor, limit } };
  return isOperator() ? admin('GET /v1/balances/{id}/entries', input) : api('get', '/api/v1/balances/{id}/entries', input);
}

export const balances = component((/** @type {{org: string, owner?: string, keyID?: string, mayGrant: boolean}} */ { org, owner, keyID, mayGrant }) => {
  const { data, error } = useData(() => loadBalances({ organization_id: org, owner, key_id: keyID }), [org, owner, keyID]);
  if (!data) return error?.passing && failure(error);
  const control = owner && mayGrant && newBalance({ org, owner, taken: data.data.map((b) => b.policy) });
  if (!data.data.length) return control && card('Balances', small('None. A balance holds credits that the owner has paid for in advance.'), control);
  return data.data.map(({ id, policy }, i) => balance({ key: id, id, policy, mayGrant, control: i === 0 && control }));
});

/** Reads the balance by its id, because only those figures are exact. */
const balance = component((/** @type {{id: string, policy: string, mayGrant: boolean, control: View}} */ { id, policy, mayGrant, control }) => {
  const path = { id };
  const state = useData(() => (isOperator() ? admin('GET /v1/balances/{id}', { path }) : api('get', '/api/v1/balances/{id}', { path })).send(), id, 5 * live);
  const entries = useList((cursor) => entriesCall(id, cursor, 20).send(), [id, state.data?.granted, state.data?.withdrawn, state.data?.grants.length]);
  return card(`Balance “${policy}”`, loaded(state, (b) => [
    statement(b),
    mayGrant && controls(b),
    !b.complete && note('A node does not respond, so more may have been spent.', 'warn'),
    b.refill_begins_at && note(lateRefill(b.refill_begins_at), 'warn'),
    b.grants.length > 0 && table(`Grants of ${policy}`, b.grants, [
      ['Grant', 4, (g) => g.reference || 'refill'],
      ['Amount', 2, (g) => number(g.amount), 'number'],
      ['Remaining', 2, (g) => number(g.remaining), 'number'],
      ['Created', 3, (g) => time(g.created_at, minute)],
      ['Expires', 3, (g) => time(g.expires_at, minute)],
      // A pool has the credits of many payments. Each of them has an entry.
      mayGrant && ['', 2, (g) => g.reference !== 'pooled grants' && refundButton(b, g.id, g.reference)],
    ]),
    html`<details><summary>Entries</summary><div class="stack">${pages(`Entries of ${policy}`, entries, small('Nothing was granted yet.'), [
      ['Grant', 4, (e) => [e.reference, e.taken_from && small(` ${takenFrom(e.taken_from)}`), e.used ? small(` (${number(e.used)} used)`) : null], 'wide'],
      ['Amount', 2, (e) => number(e.amount), 'number'],
      ['Kind', 2, (e) => e.kind.replace('_', ' '), 'number'],
      ['Time', 6, (e) => time(e.created_at)],
      mayGrant && ['', 2, (e) => e.kind === 'granted' && e.grant_id && refundButton(b, e.grant_id, e.reference ?? '')],
    ])}</div></details>`,
  ]), control);
});

/** @param {string} at */
const lateRefill = (at) => `The refill begins on ${minute(at)}, when the period of the previous one ends. To begin it now, end the refill and add it again.`;

/** @param {Schemas['GrantPart'][]} parts */
const takenFrom = (parts) => `took ${parts.map((p) => `${number(p.amount)} from “${p.reference}”`).join(', ')}`;

/** @param {Balance} b */
function statement(b) {
  /** @type {[string, number, string][]} */
  const rare = [['Owed', b.owed, 'the next grant pays it'], ['In doubt', b.in_doubt, 'a node may have spent it'], ['Expired', b.expired, 'credits'], ['Withdrawn', b.withdrawn, 'credits']];
  return figures([
    ['Remaining', number(b.remaining), b.low_at ? `low at ${number(b.low_at)}` : 'credits', b.remaining <= (b.low_at ?? 0) ? 'warn' : undefined],
    ['Granted', number(b.granted), b.refill ? `refill: ${number(b.refill.amount)} a ${b.refill.window}` : 'credits in all'],
    ['Spent', number(b.spent), 'credits'],
    ['Held', number(b.held), 'for running requests'],
    ...rare.filter(([, n]) => n).map(([name, n, detail]) => /** @type {[string, string, string]} */ ([name, number(n), detail])),
  ]);
}

/** @param {Balance} b */
function controls(b) {
  const of = b.policy;
  return row(
    button('Add credits', () => grant(b), { of, look: 'primary' }),
    button('Withdraw credits', () => withdraw(b), { of }),
    button(b.refill ? 'Change refill' : 'Add refill', () => setRefill(b), { of }),
    b.refill && button('End refill', () => endRefill(b), { of, look: 'bad' }),
  );
}

/** @param {string} label @param {Partial<Field>} more */
const amountField = (label, more = {}) => field({ label, name: 'amount', type: 'number', min: 1, max: Number.MAX_SAFE_INTEGER, required: true, ...more });

const windowField = (value = 'month') => field({ label: 'Per', name: 'window', value, options: { day: 'day', week: 'week', month: 'month', year: 'year' } });

/** @typedef {{amount: number, window: string, anchor_day?: number, time_zone?: string}} Refill */

/** The refill of a form. An unchanged window keeps its day and zone. @param {Values} v @param {Balance['refill']} [previous] @returns {Refill} */
const refillOf = (v, previous) => ({
  amount: +v.amount, window: v.window,
  anchor_day: (previous?.window === v.window && previous.anchor_day) || undefined, time_zone: (previous?.window === v.window && previous.time_zone) || undefined,
});

/** @param {Refill} r */
const refillFlags = (r) => [
  flag('refill', String(r.amount || 'AMOUNT')), flag('window', r.window), flag('anchor-day', r.anchor_day?.toString()), flag('time-zone', r.time_zone),
];

/** Only operators have commands for balances. @type {(...parts: Parameters<typeof shell>) => string | false} */
const command = (...parts) => isOperator() && shell('sluice', 'balance', ...parts);

/** @param {Partial<Balance>} b @param {Parameters<typeof shell>} flags */
const createCommand = (b, ...flags) => command('create', b.organization_id, b.policy || 'POLICY', flag('owner', b.owner), flag('key-id', b.key_id), ...flags);

/** @param {string} org @param {string} owner @param {string[]} policies empty if they are unknown */
const create = (org, owner, policies) => change({
  title: 'New balance', action: 'Create', effect: 'A refill adds the credits that a subscription includes: now, and again in each period.',
  body: [
    field({
      label: 'Policy', name: 'policy', required: true, hint: 'A policy by owner with `algorithm = "balance"`.',
      options: policies.length ? Object.fromEntries(policies.map((name) => [name, name])) : undefined,
    }),
    fields(amountField('Refill', { required: false, placeholder: 'none' }), windowField()),
  ],
  call(v) {
    const body = { organization_id: org, owner, policy: v.policy, refill: v.amount ? refillOf(v) : undefined };
    return isOperator() ? admin('POST /v1/balances', { body }) : api('post', '/api/v1/balances', { body });
  },
  command: (v) => createCommand({ organization_id: org, owner, policy: v.policy }, ...(v.amount ? refillFlags(refillOf(v)) : [])),
  done: () => 'The balance was created.',
});

/** Offers the policies under which the owner has no balance yet. */
const newBalance = component((/** @type {{org: string, owner: string, taken: string[]}} */ { org, owner, taken }) => {
  const { data } = useChoices(org);
  const free = data?.choices?.balance_policies.filter((name) => !taken.includes(name));
  const hasAll = taken.length > 0 && free?.length === 0;
  return data && !hasAll && button('New balance', () => create(org, owner, free ?? []));
});

/** @param {Balance} b @param {Refill | null} refill */
function refillCall({ id }, refill) {
  const input = { path: { id }, body: { refill } };
  return isOperator() ? admin('POST /v1/balances/{id}', input) : api('patch', '/api/v1/balances/{id}', input);
}

/** @param {Balance} b */
const setRefill = (b) => change({
  title: `${b.refill ? 'Change the' : 'Add a'} refill of “${b.policy}”`, action: b.refill ? 'Change refill' : 'Add refill',
  effect: 'If the amount is above this period’s refill, the customer gets the difference immediately. A lower amount applies from the next period. A refill with another period begins when the running period ends. Unused refill credits expire with their period.',
  body: fields(amountField('Refill', { value: b.refill?.amount.toString() }), windowField(b.refill?.window)),
  call: (v) => refillCall(b, refillOf(v, b.refill)),
  command: (v) => createCommand(b, ...refillFlags(refillOf(v, b.refill))),
  done: (now) => `The refill was set. The balance has ${count(now.remaining, 'credit')}.`,
});

/** @param {Balance} b */
const endRefill = (b) => change({
  title: `End the refill of “${b.policy}”`, action: 'End refill', danger: true,
  effect: 'Do this if the customer cancels the subscription. This period’s credits last until its end. Purchased credits, the plan and the keys stay. Sluice does not tell your payment provider.',
  call: () => refillCall(b, null),
  command: () => createCommand(b, '--refill=none'),
  done: () => 'The refill has ended.',
});

const grantFields = () => fields(
  amountField('Amount'),
  field({ label: 'Reference', name: 'reference', required: true, hint: 'Such as the id of a payment or a ticket. Each reference counts only once.' }));

/** @param {string} id @param {Schemas['GrantRequest']} body */
function grantCall(id, body) {
  const input = { path: { id }, body };
  return isOperator() ? admin('POST /v1/balances/{id}/grants', input) : api('post', '/api/v1/balances/{id}/grants', input);
}

/** @param {Schemas['Grant']} g */
function granted(g) {
  const text = `“${g.reference}” ${g.amount < 0 ? 'withdrew' : 'added'} ${count(Math.abs(g.amount), 'credit')} on ${minute(g.created_at)}.`;
  return `${text}${g.taken_from ? ` It ${takenFrom(g.taken_from)}.` : ''}${g.owed ? ` The customer owes ${count(g.owed, 'credit')} of them.` : ''}`;
}

/**
 * Returns a note if the node knew the reference. The operators' API says that in a field, and the public API by a 200 in place of a 201.
 * @param {Schemas['Grant'] & {repeated?: boolean}} g @param {number} status
 */
const repetition = (g, status) => (g.repeated ?? status === 200) && note(
  `Nothing was changed: “${g.reference}” already ${g.amount < 0 ? 'withdrew' : 'added'} ${count(Math.abs(g.amount), 'credit')} on ${minute(g.created_at)}. To do that again, use another reference.`,
  'warn');

/** @param {Balance} b @param {1 | -1} sign @returns {Pick<Change<Schemas['Grant']>, 'call' | 'command' | 'done'>} */
const granting = ({ id }, sign) => ({
  call: (v) => grantCall(id, { amount: sign * +v.amount, reference: v.reference, expires_at: fromLocal(v.expires_at) }),
  command: (v) => command('grant', id, v.amount || 'AMOUNT', sign < 0 && '--withdraw', flag('reference', v.reference), flag('expires', fromLocal(v.expires_at))),
  done: (g, status) => repetition(g, status) || granted(g),
});

/** @param {Balance} b */
const grant = (b) => change({
  title: `Add credits to “${b.policy}”`, action: 'Add credits', effect: 'This adds a grant. Its credits can be spent immediately.',
  body: [grantFields(), field({ label: 'Expires', name: 'expires_at', type: 'datetime-local', hint: 'Leave it empty for never.' })],
  ...granting(b, 1),
});

/** @param {Balance} b */
const withdraw = (b) => change({
  title: `Withdraw credits from “${b.policy}”`, action: 'Withdraw credits', danger: true,
  effect: 'This takes from the grants that would be spent last. To undo a payment, or a part of it, use “Refund” beside its grant. If the balance has too few credits, the customer owes the rest, and the next grant or refill pays it.',
  body: grantFields(),
  ...granting(b, -1),
});

/** @param {Balance} b @param {string} grantID @param {string} reference */
const refundButton = (b, grantID, reference) => button('Refund', () => refund(b, grantID, reference), { of: reference });

/** What the refund of a whole payment would do. */
const refundPreview = component((/** @type {{id: string, refunds: string}} */ { id, refunds }) => {
  const preview = useData(() => grantCall(id, { refunds, reference: 'preview of a refund', dry_run: true }).send(), [id, refunds]);
  return loaded(preview, (g) => note([
    `${count(-g.amount, 'credit')} of this payment can be refunded.`,
    ...(g.taken_from ?? []).map((part) => `That takes ${number(part.amount)} from “${part.reference}”.`),
    g.owed ? `The customer then owes ${number(g.owed)} more.` : '',
  ].join(' '), 'warn'));
});

/** @param {Balance} b @param {string} refunds @param {string} reference */
const refund = ({ id }, refunds, reference) => change({
  title: `Refund “${reference}”`, action: 'Refund', danger: true,
  effect: 'This undoes the payment, with the credits that the customer has used. Sluice does not tell your payment provider.',
  body: [refundPreview({ id, refunds }), fields(
    amountField('Only a part', { required: false, placeholder: 'all' }),
    field({ label: 'Reference', name: 'reference', hint: 'Only for a part, such as the id of the refund.' }))],
  call: (v) => grantCall(id, { refunds, amount: v.amount ? -v.amount : undefined, reference: v.reference || undefined }),
  command: (v) => command('grant', id, v.amount || false, flag('refund', refunds), flag('reference', v.reference)),
  done: (g, status) => repetition(g, status) || granted(g),
});
