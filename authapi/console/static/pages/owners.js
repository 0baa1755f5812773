// The list of an organization's owners, one owner, and the changes to it.

import { admin, api, everything, isOperator, publicURL, session } from '../api.js';
import { change } from '../change.js';
import { count, flag, fromLocal, minute, number, pairs, shell } from '../format.js';
import { defaultOrganization, firstOwners, loadOrganization, loadOrganizations, loadOwner, loadOwners, named, organizationField, ownerPage } from '../names.js';
import { filters } from '../secret.js';
import { useSorted } from '../sorted.js';
import { live, useData } from '../state.js';
import { button, card, code, component, empty, enabledTag, facts, field, fields, heading, html, link, loaded, note, row, small, stateField, table, tag, time } from '../view.js';
import { mayManage, organizationID, to } from '../viewer.js';
import { balances } from './balances.js';
import { createKey, keyList } from './keys.js';
import { latestRequests } from './requests.js';
import { gapNotes, quotaTable, usage } from './usage.js';
import { explain, missingNodes, refusalTable } from './why.js';

export const owners = (/** @type {Place} */ { query }) => [heading('Owners'), organizationID() ? list({ org: organizationID(), query }) : ofFirstSeller({ query })];

/** An operator who has chosen no organization sees the one that is most likely to have customers. */
const ofFirstSeller = component((/** @type {{query: Values}} */ { query }) => loaded(useData(likelySeller), (org) => list({ org, query })));

async function likelySeller() {
  if ((await loadOwners(defaultOrganization)).data.length) return defaultOrganization;
  const others = (await loadOrganizations()).data.filter((o) => o.id !== defaultOrganization);
  return (others.find((o) => o.seller) ?? others.find((o) => !o.personal) ?? others[0])?.id ?? defaultOrganization;
}

const noOwners = () => empty('No owners yet', 'An owner is a customer of your API. Give a key your id of the customer as its owner, and the customer appears here.');

/** Browsers hide a field's other suggestions once it has a value. @param {string[]} names */
const suchAs = (names) => (names.length ? `Such as ${[...new Set(names)].sort().join(', ')}.` : undefined);

/** Operators know all plans. Users know those that their owners have. */
const planField = component((/** @type {{org: string, value: string, unset: string, hinted?: boolean}} */ { org, value, unset, hinted }) => {
  const used = useData(() => firstOwners(org), org).data?.data.flatMap((o) => o.plan ?? []) ?? [];
  const plans = session.get()?.plans;
  const choices = plans ? { options: Object.fromEntries(['', ...plans, value].map((p) => [p, p || unset])) } : { suggestions: used, placeholder: unset, hint: hinted ? suchAs(used) : undefined };
  return field({ label: 'Plan', name: 'plan', value, ...choices });
});

const list = component((/** @type {{org: string, query: Values}} */ { org, query: { search, plan = '', enabled } }) => [
  filters([
    field({ label: 'Search', name: 'search', value: search, placeholder: 'part of a name or id' }),
    isOperator() && organizationField({ name: 'org', value: org, required: true }),
    planField({ org, value: plan, unset: 'any' }),
    stateField(enabled),
  ]),
  useSorted({
    name: 'Owners', noun: 'owner', subject: [org, search, plan, enabled],
    load: /** @type {(cursor?: string) => Promise<Page<Schemas['OwnerSummary']>>} */ (
      (cursor) => loadOwners(org, { search, plan, enabled: enabled ? enabled === 'true' : undefined, cursor })),
    orders: { name: { label: 'Name', by: (o) => o.name ?? o.owner }, id: { label: 'Id', by: (o) => o.owner }, plan: { label: 'Plan', by: (o) => o.plan } },
    ifEmpty: search || plan || enabled ? empty('No owner matches', 'Clear a filter. The page “Keys” also searches the keys’ metadata.') : noOwners(),
    columns: [
      ['Owner', 6, (o) => [link(o.name ?? o.owner, ownerPage(org, o.owner)), o.name && small(o.owner)]],
      ['Plan', 4, (o) => [o.plan ?? 'none', o.overrides.length > 0 && small(count(o.overrides.length, 'override'))]],
      ['State', 3, (o) => enabledTag(o.enabled)],
    ],
  }),
]);

export const owner = component((/** @type {Place} */ { id, query }) => {
  const org = organizationID();
  const state = useData(() => Promise.all([loadOwner(org, id), loadOrganization(org)]), [org, id], 5 * live);
  const why = useData(() => explain({ subject: id, kind: 'owner' }, org), [org, id], 5 * live);
  const [o, organization] = state.data ?? [];
  const sells = Boolean(organization?.seller) && mayManage();
  return [
    heading(o?.name ?? id, link('Why?', to('why', { org, subject: id, kind: 'owner' }), 'button'), link('Audit', to('audit', { org, subject: id }), 'button'),
      o && mayManage() && [
        button('New key', () => createKey(org, id)),
        button('Rename', () => rename(o)),
        sells && button('Set plan', () => setPlan(o)),
        o.enabled ? button('Disable', () => toggle(o), { look: 'bad' }) : button('Enable', () => toggle(o)),
      ]),
    loaded(state, ([o, organization]) => [
      !o.enabled && note(html`<strong>This owner is disabled.</strong> Every request with its keys gets a 403.`, 'warn'),
      summary(o, organization),
      html`<div class="columns">
        ${card('Quotas', o.quotas.length ? quotaTable(o.quotas) : small('No quota counts by owner.'))}
        ${card('Overrides', organization.seller ? overrides(o, sells) : small('Only a seller can give its owners plans, overrides and balances. An operator can make the organization one.'),
          sells && button('Add override', () => addOverride(o, why.data?.limits ?? [])))}
      </div>`,
      balances({ org, owner: id, mayGrant: isOperator() ? mayManage() : sells }),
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
  Owner: row(code(o.owner), enabledTag(o.enabled)),
  Organization: isOperator() && named(organization.id, organization.name),
  Plan: o.plan ?? (organization.plan ? `${organization.plan}, as the organization` : 'none'),
  'Anchor day': o.anchor_day,
  'Time zone': o.time_zone,
  Metadata: pairs(o.metadata).join(', '),
}));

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

/** @param {Owner} o @param {Schemas['OwnerUpdate']} body */
function update({ owner }, body) {
  const input = { path: { id: organizationID(), owner }, body };
  return isOperator() ? admin('POST /v1/organizations/{id}/owners/{owner}', input) : api('patch', '/api/v1/organizations/{id}/owners/{owner}', input);
}

/** @param {Owner} o @param {Parameters<typeof shell>} flags */
const command = ({ owner }, ...flags) =>
  shell('sluice', 'owner', 'set', !isOperator() && flag('url', publicURL()), ...flags, owner.startsWith('-') && '--', organizationID(), owner);

/** @param {Owner} o */
const quoted = (o) => `“${o.name ?? o.owner}”`;

/** @param {Owner} o */
const rename = (o) => change({
  title: `Rename ${quoted(o)}`, action: 'Rename', effect: 'The id stays the same.', body: field({ label: 'Name', name: 'name', value: o.name ?? '' }),
  call: ({ name }) => update(o, { name: name || null }),
  command: ({ name }) => command(o, flag('name', name) || '--clear=name'),
  done: () => 'The owner was renamed.',
});

/** @param {Owner} o */
const setPlan = (o) => change({
  title: `Set the plan of ${quoted(o)}`, action: 'Set plan', effect: 'The plan applies immediately. The keys stay the same, and what was spent stays spent.',
  body: planField({ org: organizationID(), value: o.plan ?? '', unset: 'as the organization', hinted: true }),
  call: ({ plan }) => update(o, { plan: plan || null }),
  command: ({ plan }) => command(o, flag('plan', plan) || '--clear=plan'),
  done: () => 'The plan was set.',
});

/** @param {Owner} o */
function toggle(o) {
  const action = o.enabled ? 'Disable' : 'Enable';
  change({
    title: `${action} ${quoted(o)}`, action, danger: o.enabled,
    effect: o.enabled ? 'This suspends the owner. Its present and later keys get a 403 until you enable it again.' : 'The owner’s enabled keys work again.',
    call: () => update(o, { enabled: !o.enabled }),
    command: () => command(o, `--${action.toLowerCase()}`),
    done: () => `The owner is ${action.toLowerCase()}d.`,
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
  call: (v) => ({ ...update(o, { overrides: next(o, v) }), send: async () => update(o, { overrides: next(await loadOwner(organizationID(), o.owner), v) }).send() }),
  command(v) {
    const all = next(o, v);
    if (!all.length) return command(o, '--clear=overrides');
    const until = all[0].expires_at; // the command has one end for all
    return all.every((e) => e.expires_at === until) && command(o, ...all.map((e) => flag('override', `${e.policy}=${Number.isNaN(e.limit) ? 'LIMIT' : e.limit}`)), flag('until', until));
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
