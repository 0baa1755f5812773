// The list of an organization's owners, one owner, and the changes to it.

import { Failure, admin, api, everything, isOperator, publicURL } from '../api.js';
import { change } from '../change.js';
import { count, flag, fromLocal, minute, number, pairs, shell } from '../format.js';
import { loadOrganization, loadOwner, loadOwners, named, organizationField, ownerPage, useChoices, useSeller } from '../names.js';
import { filters } from '../secret.js';
import { useSorted } from '../sorted.js';
import { go, live, useData } from '../state.js';
import { button, card, code, component, empty, facts, field, fields, heading, html, link, loaded, note, row, small, stateField, table, tag, time } from '../view.js';
import { mayManage, organizationID, to } from '../viewer.js';
import { balances } from './balances.js';
import { creditsCell, nameCell, noOwners, quotaCell } from './customers.js';
import { createKey, keyList } from './keys.js';
import { latestRequests } from './requests.js';
import { gapNotes, quotaTable, usage } from './usage.js';
import { explain, missingNodes, refusalTable } from './why.js';

export const owners = component((/** @type {Place} */ { query }) => {
  const seller = useSeller();
  const org = seller.data;
  return [heading('Owners', org && mayManage() && newOwner({ org })), loaded(seller, (org) => list({ org, query }))];
});

/** Appears once it is known which fields the dialog has. */
const newOwner = component((/** @type {{org: string}} */ { org }) => {
  const organization = useData(() => loadOrganization(org), org).data;
  const { data } = useChoices(org);
  return organization && data && button('New owner', () => create(organization, data.choices?.plans ?? []), { look: 'primary' });
});

/** Browsers hide a field's other suggestions once it has a value. @param {string[]} names */
const suchAs = (names) => (names.length ? `Such as ${[...new Set(names)].sort().join(', ')}.` : undefined);

/** @param {string[]} plans @param {string} value @param {string} unset */
const planField = (plans, value, unset = 'as the organization') =>
  field({ label: 'Plan', name: 'plan', value, options: Object.fromEntries(['', ...plans, value].map((p) => [p, p || unset])) });

const list = component((/** @type {{org: string, query: Values}} */ { org, query: { search, plan = '', enabled } }) => [
  filters([
    field({ label: 'Search', name: 'search', value: search, placeholder: 'part of a name or id' }),
    isOperator() && organizationField({ name: 'org', value: org, required: true }),
    planField(useChoices(org).data?.choices?.plans ?? [], plan, 'any'),
    stateField(enabled, 'suspended'),
  ]),
  useSorted({
    name: 'Owners', noun: 'owner', nodeOrder: 'by id', subject: [org, search, plan, enabled],
    load: /** @type {(cursor?: string) => Promise<Page<Schemas['OwnerSummary']>>} */ (
      (cursor) => loadOwners(org, { search, plan, enabled: enabled ? enabled === 'true' : undefined, cursor, expand: 'usage' })),
    orders: {
      name: { label: 'Name', by: (o) => o.name ?? o.owner }, id: { label: 'Id', by: (o) => o.owner }, plan: { label: 'Plan', by: (o) => o.plan },
      // A word sorts after all numbers.
      quota: { label: 'Quota', by: ({ usage: u }) => (u?.quota ? (u.quota.remaining / u.quota.limit).toFixed(6) : 'none') },
      credits: { label: 'Credits', by: (o) => String(o.usage?.balance?.remaining ?? 'none') },
    },
    ifEmpty: search || plan || enabled ? empty('No owner matches', 'Clear a filter. The page “Keys” also searches the keys’ metadata.') : noOwners(),
    columns: [
      ['Owner', 6, (o) => nameCell(org, o)],
      ['Plan', 4, (o) => [o.plan ?? 'none', o.overrides.length > 0 && small(count(o.overrides.length, 'override'))]],
      ['Quota used', 4, quotaCell],
      ['Requests in 24 hours', 4, ({ usage: u }) => u && [number(u.admitted), u.refused > 0 && small(`and ${number(u.refused)} refused`)], 'number'],
      ['Credits', 3, creditsCell, 'number'],
    ],
  }),
  small('The latest requests may be missing here. An owner’s page has the exact quotas and balances.'),
]);

export const owner = component((/** @type {Place} */ { id, query }) => {
  const org = organizationID();
  const state = useData(() => Promise.all([loadOwner(org, id), loadOrganization(org)]), [org, id], 5 * live);
  const why = useData(() => explain({ subject: id, kind: 'owner' }, org), [org, id], 5 * live);
  const [o, organization] = state.data ?? [];
  const plans = useChoices(org).data?.choices?.plans;
  const sells = Boolean(organization?.seller) && mayManage();
  return [
    heading(o?.name ?? id, link('Why?', to('why', { org, subject: id, kind: 'owner' }), 'button'), link('Audit', to('audit', { org, about: id }), 'button'),
      o && mayManage() && [
        button('New key', () => createKey(org, id)),
        button('Rename', () => rename(o)),
        sells && button('Set billing day', () => setBillingDay(o)),
        o.enabled ? button('Suspend', () => toggle(o), { look: 'bad' }) : button('Resume', () => toggle(o)),
      ]),
    loaded(state, ([o, organization]) => [
      !o.enabled && note(html`<strong>This owner is suspended.</strong> Every request with its keys gets a 403.`, 'warn'),
      summary(o, organization),
      sells && plans && planCard(o, plans),
      balances({ org, owner: id, mayGrant: isOperator() ? mayManage() : sells }),
      html`<div class="columns">
        ${card('Quotas', o.quotas.length ? quotaTable(o.quotas) : small('No quota counts by owner.'))}
        ${card('Overrides', organization.seller ? overrides(o, sells) : small('Only a seller can give its owners plans, overrides and balances. An operator can make the organization one.'),
          sells && button('Add override', () => addOverride(o, why.data?.limits ?? [])))}
      </div>`,
      usage({ org, owner: id }),
      periods({ org, owner: id }),
      keyList({ org, owner: id }),
      latestRequests({ org, owner: id }, query.status),
      card('Last refusals', loaded(why, (e) => [e.refusals.length ? refusalTable(e, 5) : small('No node remembers a refusal.'), missingNodes(e)])),
    ]),
  ];
});

/** @param {Owner} o @param {Organization} organization */
const summary = (o, organization) => card('', facts({
  Owner: row(code(o.owner), o.enabled ? tag('enabled', 'good') : tag('suspended', 'warn')),
  Organization: isOperator() && named(organization.id, organization.name),
  Plan: o.plan ?? (organization.plan ? `${organization.plan}, as the organization` : 'none'),
  'Billing day': o.anchor_day,
  'Time zone': o.time_zone,
  Metadata: pairs(o.metadata).join(', '),
}));

/** @param {Owner} o @param {string[]} plans */
const planCard = (o, plans) => card('Plan',
  plans.length ? row(plans.map((plan) => (plan === o.plan ? tag(`${plan} (current)`, 'good') : button(plan, () => setPlan(o, plans, plan))))) : small('The settings define no plans.'),
  button('Set plan', () => setPlan(o, plans, o.plan ?? '')));

/** @param {Owner} o @param {boolean} mayChange */
const overrides = (o, mayChange) => (o.overrides.length ? table('Overrides', o.overrides, [
  ['Policy', 3, (v) => v.policy],
  ['Limit', 3, (v) => number(v.limit), 'number'],
  ['Expires', 4, (v) => time(v.expires_at, minute)],
  mayChange && ['', 2, (v) => row(button('Remove', () => removeOverride(o, v.policy), { of: v.policy })), 'wide'],
]) : small('None. An override is an exception: it replaces one limit for this owner, temporarily or permanently.'));

const periods = component((/** @type {{org: string, owner: string}} */ { org, owner }) => {
  const state = useData(async () => {
    const all = [];
    for await (const page of everything((cursor) => (isOperator()
      ? admin('GET /v1/usage/periods', { query: { organization_id: org, owner, cursor } })
      : api('get', '/api/v1/organizations/{id}/usage/periods', { path: { id: org }, query: { owner, cursor } })))) all.push(page);
    return { gaps: all[0].gaps, rows: all.flatMap((page) => page.data).sort((a, b) => Date.parse(b.until) - Date.parse(a.until)) };
  }, [org, owner], 30 * live);
  /** @param {Schemas['Period'][]} rows */
  const show = (rows) => table('Periods', rows, [
    ['Policy', 3, (p) => [p.policy, p.route && ` at ${p.route}`, p.key_id && [' for ', named(p.key_id)], p.plan && small(`plan ${p.plan}`)]],
    ['From', 3, (p) => time(p.from, minute)],
    ['Until', 3, (p) => time(p.until, minute)],
    ['Spent', 2, (p) => [number(p.spent), p.in_doubt > 0 && small(`and ${number(p.in_doubt)} in doubt`)], 'number'],
    ['Limit', 2, (p) => number(p.limit), 'number'],
    ['State', 2, (p) => (p.closed ? tag('closed', 'good') : tag('open'))],
  ]);
  return card('Periods', loaded(state, ({ rows, gaps }) => [
    rows.length ? show(rows.slice(0, 12)) : small('Nothing was spent of a quota with a calendar window.'),
    rows.length > 12 && html`<details><summary>${count(rows.length - 12, 'earlier period')}</summary>${show(rows.slice(12))}</details>`,
    gapNotes(gaps),
  ]), small('Invoice a period when it is closed.'));
});

/** @typedef {{owner: string, org?: string}} Target the organization is that of the page, unless it is given */

/** @param {Target} o @param {Schemas['OwnerUpdate']} body */
function update({ owner, org = organizationID() }, body) {
  const input = { path: { id: org, owner }, body };
  return isOperator() ? admin('POST /v1/organizations/{id}/owners/{owner}', input) : api('patch', '/api/v1/organizations/{id}/owners/{owner}', input);
}

/** @param {Target} o @param {Parameters<typeof shell>} flags */
const command = ({ owner, org = organizationID() }, ...flags) =>
  shell('sluice', 'owner', 'set', !isOperator() && flag('url', publicURL()), ...flags, owner.startsWith('-') && '--', org, owner);

/** @param {Owner} o */
const quoted = (o) => `“${o.name ?? o.owner}”`;

/** @param {Owner} o */
const rename = (o) => change({
  title: `Rename ${quoted(o)}`, action: 'Rename', effect: 'The id stays the same.', body: field({ label: 'Name', name: 'name', value: o.name ?? '' }),
  call: ({ name }) => update(o, { name: name || null }),
  command: ({ name }) => command(o, flag('name', name) || '--clear=name'),
  done: () => 'The owner was renamed.',
});

/** @param {number | null} day */
const billingDayField = (day) =>
  field({ label: 'Billing day', name: 'anchor_day', value: String(day ?? ''), type: 'number', min: 1, max: 31, hint: 'The customer’s months begin on this day.' });

/** The API would change an owner that exists. @param {string} org @param {string} owner */
async function refuseExisting(org, owner) {
  const found = await loadOwner(org, owner).catch((error) => (error.status === 404 ? null : Promise.reject(error)));
  if (found) throw new Failure({ status: 409, detail: 'an owner with this id exists already' }, 'Choose another id, or open that owner from the list.');
}

/** @param {Organization} organization @param {string[]} plans */
const create = ({ id: org, name, seller }, plans) => change({
  title: `New owner in “${name}”`, action: 'Create', effect: 'Afterwards, give the customer a key with “New key”.',
  body: [
    fields(field({ label: 'Id', name: 'owner', required: true, hint: 'Your own id of the customer, such as `cus_1`.' }), field({ label: 'Name', name: 'name' })),
    seller && fields(planField(plans, ''), billingDayField(null)),
  ],
  call(v) {
    const owner = v.owner.trim();
    const call = update({ org, owner }, { name: v.name || undefined, plan: v.plan || undefined, anchor_day: +v.anchor_day || undefined });
    // The node cannot tell a new owner from a mistyped one, and warns of both.
    const others = (/** @type {string} */ warnings) =>
      warnings.split(`${owner}: this owner is new in `).map((part, i) => (i ? part.replace(/^.*?`sluice owner list`(, )?/, '') : part)).join('');
    return { ...call, send: (hear) => refuseExisting(org, owner).then(() => call.send((warnings, status) => hear?.(others(warnings), status))) };
  },
  command: (v) => command({ org, owner: v.owner.trim() || 'OWNER' }, flag('name', v.name), flag('plan', v.plan), flag('anchor-day', v.anchor_day)),
  done({ owner }) {
    go(ownerPage(org, owner));
    return 'The owner was created.';
  },
});

/** @param {Owner} o */
const setBillingDay = (o) => change({
  title: `Set the billing day of ${quoted(o)}`, action: 'Set billing day', effect: 'Quotas and refills follow it. If the customer has sent requests, the current period continues past its original end, until the new day.',
  body: fields(billingDayField(o.anchor_day), field({ label: 'Time zone', name: 'time_zone', value: o.time_zone ?? '', hint: 'Such as `Europe/Berlin`.' })),
  call: (v) => update(o, { anchor_day: +v.anchor_day || null, time_zone: v.time_zone || null }),
  command: (v) => command(o, flag('anchor-day', v.anchor_day) || '--clear=anchor-day', flag('time-zone', v.time_zone) || '--clear=time-zone'),
  done: () => 'The billing day was set.',
});

/** @param {Owner} o @param {string[]} plans @param {string} chosen */
const setPlan = (o, plans, chosen) => change({
  title: `Set the plan of ${quoted(o)}`, action: 'Set plan',
  effect: 'The plan applies immediately. The keys stay the same, and what was spent stays spent. A refill does not follow the plan: if the plan includes credits, also choose “Change refill”.',
  body: planField(plans, chosen),
  call: ({ plan }) => update(o, { plan: plan || null }),
  command: ({ plan }) => command(o, flag('plan', plan) || '--clear=plan'),
  done: () => 'The plan was set.',
});

/** @param {Owner} o */
function toggle(o) {
  const action = o.enabled ? 'Suspend' : 'Resume';
  change({
    title: `${action} ${quoted(o)}`, action, danger: o.enabled,
    effect: o.enabled ? 'The owner’s present and later keys get a 403 until you choose “Resume”.' : 'The owner’s enabled keys work again.',
    call: () => update(o, { enabled: !o.enabled }),
    command: () => command(o, o.enabled ? '--disable' : '--enable'),
    done: () => `The owner is ${o.enabled ? '' : 'no longer '}suspended.`,
  });
}

/** @param {Owner} o @param {string} policy */
const without = (o, policy) => o.overrides.filter((v) => v.policy !== policy);

/**
 * The call and the command that change the overrides. The API replaces the whole list, so the call reads it again first: a colleague may
 * have changed it while the dialog was open.
 * @param {Owner} o @param {(o: Owner, values: Values) => Owner['overrides']} next @returns {Pick<Change<Owner>, 'call' | 'command'>}
 */
const changeOverrides = (o, next) => ({
  call: (v) => ({ ...update(o, { overrides: next(o, v) }), send: async (hear) => update(o, { overrides: next(await loadOwner(organizationID(), o.owner), v) }).send(hear) }),
  command(v) {
    const all = next(o, v);
    if (!all.length) return command(o, '--clear=overrides');
    const until = all[0].expires_at; // the command has one end for all
    return all.every((e) => e.expires_at === until) && command(o, '--clear=overrides', ...all.map((e) => flag('override', `${e.policy}=${Number.isNaN(e.limit) ? 'LIMIT' : e.limit}`)), flag('until', until));
  },
});

/** @param {Owner} o @param {Explanation['limits']} limits */
function addOverride(o, limits) {
  const policies = [...o.quotas, ...limits.filter((l) => !l.shared), { policy: 'api_key' }].map((l) => l.policy);
  change({
    title: `Override a limit of ${quoted(o)}`, action: 'Add override', effect: 'The new limit replaces that of the plan. What was spent stays spent.',
    body: fields(
      field({ label: 'Policy', name: 'policy', value: policies[0], suggestions: policies, hint: suchAs(policies), required: true }),
      field({ label: 'Limit', name: 'limit', type: 'number', min: 0, required: true }),
      field({ label: 'Expires', name: 'expires_at', type: 'datetime-local', hint: 'Leave it empty for never.' })),
    ...changeOverrides(o, (now, v) => [...without(now, v.policy), { policy: v.policy, limit: parseFloat(v.limit), expires_at: fromLocal(v.expires_at) ?? null }]),
    done: () => 'The override was added.',
  });
}

/** @param {Owner} o @param {string} policy */
const removeOverride = (o, policy) => change({
  title: `Remove the override of “${policy}”`, action: 'Remove', effect: 'The usual limit applies again. What was spent stays spent.',
  ...changeOverrides(o, (now) => without(now, policy)),
  done: () => 'The override was removed.',
});
