// The list of keys, one key, and the changes to it.

import { useState } from '../lib/hooks.js';
import { admin, api, isOperator, publicURL, session } from '../api.js';
import { change } from '../change.js';
import { flag, fromLocal, minute, moment, pairs, period, rate, sentence, shell, toLocal, words } from '../format.js';
import { defaultOrganization, loadKey, loadOrganization, named, organizationField, ownerLink, prefixOf } from '../names.js';
import { filters } from '../secret.js';
import { useSorted } from '../sorted.js';
import { go, useData } from '../state.js';
import { button, card, code, component, copyable, empty, enabledTag, facts, field, fields, heading, html, link, loaded, note, row, small, stateField, tag, time } from '../view.js';
import { mayManage, organizationID, to } from '../viewer.js';
import { balances } from './balances.js';
import { latestRequests } from './requests.js';
import { usage } from './usage.js';

/** @param {Key} k */
function stateOf(k) {
  if (k.state === 'revoked') return tag('revoked', 'bad');
  return k.state === 'expired' ? tag('expired') : enabledTag(k.enabled);
}

/** @param {Schemas['EffectiveLimit']} limit */
const withSource = (limit) => rate(limit) + (limit.plan ? ` by the plan ${limit.plan}` : limit.source === 'default' ? ' by default' : '')
  + (limit.shared_with ? ` (shared with ${limit.shared_with})` : '');

/** @typedef {Pick<Key, 'rate_limit' | 'effective_limits'>} Limited */

/** Whether another limit lets fewer requests pass than the key's own. @param {Limited} k */
const isCapped = ({ rate_limit: own, effective_limits: [first] = [] }) => Boolean(own && first && rate(own) !== rate(first));

/** The limits in force, after the key's own limit if another one caps it. @param {Limited} k */
function limitOf(k) {
  const own = k.rate_limit && rate(k.rate_limit);
  const inForce = (k.effective_limits ?? []).filter((limit, i) => i === 0 || rate(limit) !== own).map(withSource).join(', and ');
  return isCapped(k) ? `${own}, capped at ${inForce}` : inForce || own;
}

/** @param {Limited} k */
const capWarning = (k) => isCapped(k) && note(`The limit is ${limitOf(k)}. ${isOperator() ? '“Set limit” on the key’s page raises it.' : 'Only an operator can raise it.'}`, 'warn');

/** Users' commands call the public API, after `sluice login`. @type {typeof shell} */
const command = (action, ...rest) => shell('sluice', 'key', action, !isOperator() && flag('url', publicURL()), ...rest);

export const keys = component((/** @type {Place} */ { query: { search, enabled } }) => {
  const org = organizationID();
  return [
    heading('Keys', mayManage() && button('New key', () => createKey(org), { look: 'primary' })),
    filters([
      field({ label: 'Search', name: 'search', value: search, placeholder: 'name, prefix, owner’s id or metadata' }),
      isOperator() && organizationField({ name: 'org', value: org }),
      stateField(enabled),
    ]),
    keyList({ org, search, enabled }),
    mayManage() && small(['Revoked keys are not listed. ', link('Find them in the audit log.', to('audit', { org, event: 'api_key.revoked' }))]),
  ];
});

/** @param {{organization_id: string, owner?: string, search?: string, enabled?: boolean}} filter @returns {(cursor?: string) => Promise<Page<Key>>} */
const loadKeys = (filter) => (cursor) => {
  const query = { ...filter, limit: 200, cursor };
  return (isOperator() ? admin('GET /v1/keys', { query }) : api('get', '/api/v1/api-keys', { query })).send();
};

/** The keys of an owner, of an organization, or of all. */
export const keyList = component((/** @type {{org: string, owner?: string, search?: string, enabled?: string}} */ { org, owner, search, enabled }) => useSorted({
  name: 'Keys', noun: 'key', nodeOrder: org ? 'the oldest first' : 'by organization and age', subject: [org, owner, search, enabled],
  load: loadKeys({ organization_id: org, owner, search: search?.replace(/…$/, ''), enabled: enabled ? enabled === 'true' : undefined }),
  orders: {
    created: { label: 'Newest', by: (k) => k.created_at, descending: true },
    used: { label: 'Last used', by: (k) => k.last_used_at, descending: true },
    name: { label: 'Name', by: (k) => k.name },
    ...(!owner && { owner: { label: 'Owner’s id', by: (k) => k.owner } }),
  },
  ifEmpty: search || enabled
    ? empty('No key matches', 'Clear a filter. If you have the whole key, paste it on the page “Why?”.')
    : empty('No keys yet', `A key lets a program call your API. ${mayManage() ? 'Choose “New key” to create the first one.' : 'An organization’s admins can create one.'}`),
  columns: [
    ['Key', 4, (k) => [named(k.id, k.name), small(prefixOf(k))]],
    !owner && ['Owner', 4, (k) => k.owner && ownerLink({ org: k.organization_id, owner: k.owner, withID: true })],
    !org && ['Organization', 3, (k) => named(k.organization_id)],
    ['State', 2.5, stateOf],
    ['Last used', 4, (k) => time(k.last_used_at, minute)],
    ['Limit', 7, limitOf, owner || !org ? 'wide' : undefined],
  ],
}));

export const key = component((/** @type {Place} */ { id, query }) => {
  const state = useData(() => loadKey(id), id);
  const k = state.data;
  const seller = useData(async () => k && loadOrganization(k.organization_id), k?.organization_id).data?.seller;
  return [
    heading(k?.name ?? 'Key', link('Why?', to('why', { subject: id }), 'button'), link('Audit', to('audit', { subject: id }), 'button'),
      k && !k.revoked_at && mayManage(k.organization_id) && [
        button('Edit', () => edit(k)),
        isOperator() && isCapped(k) && button('Set limit', () => setLimit(k)),
        button('Rotate', () => rotate(k)),
        (isOperator() || k.disabled_by !== 'operator') && button(switchedOn(k) ? 'Disable' : 'Enable', () => toggle(k)),
        button('Revoke', () => revoke(k), { look: 'bad' }),
      ]),
    loaded(state, (k) => [
      card('', facts({
        Prefix: row(prefixOf(k), stateOf(k)),
        Id: code(k.id),
        Organization: isOperator() && named(k.organization_id),
        Owner: k.owner && ownerLink({ org: k.organization_id, owner: k.owner, withID: true }),
        Scopes: k.scopes.join(', ') || 'none',
        'At routes': k.effective_owner && [
          `Scopes: ${k.effective_scopes?.join(', ') || 'none'}. Owner: `, code(k.effective_owner),
          small('The organization is not a seller, so scopes.self_service decides both.'),
        ],
        Limit: limitOf(k),
        'Allowed networks': k.allowed_networks.join(', ') || 'all',
        Created: time(k.created_at),
        Expires: time(k.expires_at),
        'Last used': time(k.last_used_at),
        'Last address': k.last_used_ip,
        Rotated: k.rotated_at && time(k.rotated_at),
        'Previous secret expires': k.previous_key_valid_until && time(k.previous_key_valid_until),
        'Disabled by': k.disabled_by === 'user' ? disabledUser({ k }) : k.disabled_by && named(k.disabled_by),
        Metadata: pairs(k.metadata).join(', '),
      })),
      balances({ org: k.organization_id, keyID: id, mayGrant: mayManage(k.organization_id) && (isOperator() || Boolean(seller)) }),
      usage({ org: k.organization_id, keyID: id }),
      latestRequests({ key_id: id }, query.status),
    ]),
  ];
});

/** Many keys have the same name, so a dialog says which one it changes. @param {Key} k */
const quoted = (k) => `“${k.name}”${k.owner ? ` of ${k.owner}` : ''}${k.prefix && ` (${k.prefix}…)`}`;

/** A key as the values of its form. @param {Key} k @returns {Values} */
const formOf = (k) => ({
  name: k.name, scopes: k.scopes.join(' '), owner: k.owner ?? '', expires_at: toLocal(k.expires_at),
  limit: String(k.rate_limit?.limit ?? ''), window: k.rate_limit?.window ?? String(k.rate_limit?.window_seconds ?? 60),
  time_zone: k.rate_limit?.time_zone ?? '', anchor_day: String(k.rate_limit?.anchor_day ?? ''),
  allowed_networks: k.allowed_networks.join(' '), metadata: pairs(k.metadata).join('\n'),
});

/** @param {string} window seconds, or the name of a calendar window */
const windowOf = (window) => (+window ? { window_seconds: +window } : { window: /** @type {Schemas['RateLimit']['window']} */ (window) });

/** @param {Values} v */
const bodyOf = (v) => ({
  name: v.name, scopes: words(v.scopes), owner: v.owner || null, expires_at: fromLocal(v.expires_at) ?? null,
  rate_limit: limitBody(v),
  allowed_networks: words(v.allowed_networks),
  metadata: Object.fromEntries(v.metadata.split('\n').filter(Boolean).map((line) => line.split('=')).map(([name, ...value]) => [name, value.join('=')])),
});

/** @param {Values} v @returns {Schemas['RateLimit'] | null} */
function limitBody(v) {
  if (!v.limit) return null;
  const calendar = !+v.window && { time_zone: v.time_zone || undefined, anchor_day: v.anchor_day ? +v.anchor_day : undefined };
  return { limit: +v.limit, ...windowOf(v.window), ...calendar };
}

/** The flags that set these fields of a key. @param {Partial<ReturnType<typeof bodyOf>>} body */
const flagsOf = ({ scopes = [], owner, rate_limit: limit, expires_at, allowed_networks = [], metadata = {} }) => [
  ...scopes.map((scope) => flag('scope', scope)), flag('owner', owner),
  flag('limit', limit?.limit.toString()), flag('window', limit && (limit.window ?? `${limit.window_seconds}s`)),
  flag('time-zone', limit?.time_zone), flag('anchor-day', limit?.anchor_day?.toString()),
  flag('expires', expires_at), ...allowed_networks.map((network) => flag('network', network)), ...pairs(metadata).map((pair) => flag('metadata', pair)),
];

/** A command keeps the day and the zone that it leaves out, so emptied fields need flags. @param {Key} k @param {Schemas['RateLimit'] | null} [limit] */
const resetFlags = ({ rate_limit: own }, limit) => (limit && own && limit.window === own.window
  ? [flag('time-zone', own.time_zone && !limit.time_zone ? 'UTC' : ''), flag('anchor-day', own.anchor_day && !limit.anchor_day ? '1' : '')] : []);

const limitFields = component((/** @type {{v: Values}} */ { v }) => {
  const [chosen, choose] = useState(v.window);
  return [
    fields(
      field({ label: 'Own limit', name: 'limit', value: v.limit, type: 'number', min: 1, placeholder: 'none' }),
      field({
        label: 'Per', name: 'window', value: v.window, onInput: (/** @type {{currentTarget: HTMLSelectElement}} */ event) => choose(event.currentTarget.value),
        options: Object.fromEntries(['1', '60', '3600', 'day', 'week', 'month', 'year', v.window].map((window) => [window, period(windowOf(window))])),
      })),
    html`<div hidden=${Boolean(+chosen)}>${fields(
      field({ label: 'Time zone', name: 'time_zone', value: v.time_zone, placeholder: 'UTC', hint: 'Such as `Europe/Berlin`.' }),
      field({ label: 'First day', name: 'anchor_day', value: v.anchor_day, type: 'number', placeholder: '1', hint: 'Of a month, or of a week (1 is Monday).' }))}</div>`,
  ];
});

/** @param {Values} v @param {string[] | undefined} listed all that the organization can grant, if that is limited @param {View} [extra] */
function form(v, listed, extra) {
  const offer = listed
    ? `For the application, this organization can grant ${listed.length ? `only ${listed.join(', ')}` : 'none'}${isOperator() ? ' (`scopes.self_service`)' : ''}. For managing the organization, the resources are ${ownResources()?.join(', ')}.`
    : `Resources: ${session.get()?.scope_resources?.join(', ')}.`;
  const input = (/** @type {Field} */ f) => field({ value: v[f.name], ...f });
  const hasOwner = !listed || v.owner; // otherwise the organization counts as the owner
  return [
    fields(input({ label: 'Name', name: 'name', required: true }), hasOwner && input({ label: 'Owner', name: 'owner', placeholder: 'your customer’s id, if any' })),
    input({
      label: 'Scopes', name: 'scopes', placeholder: 'none',
      hint: `A key without scopes passes rules that require no scope, and cannot manage anything. Each is \`resource:action\`. ${offer}`,
    }),
    limitFields({ v }),
    html`<details><summary>Expiry, networks and metadata</summary><div class="stack">
      ${fields(input({ label: 'Expires', name: 'expires_at', type: 'datetime-local' }), extra)}
      ${input({ label: 'Allowed networks', name: 'allowed_networks', hint: 'Such as `192.0.2.0/24`. Leave it empty to allow all.' })}
      ${input({ label: 'Metadata', name: 'metadata', rows: 2, hint: 'One `name=value` on each line.' })}
    </div></details>`,
    isOperator() && input({ label: 'Note', name: 'note', placeholder: 'your reason, for the audit log', hint: 'Only operators and sellers can read it.' }),
  ];
}

/** @param {{key: string, previous_key_valid_until: string | null}} made */
const secretOnce = ({ key, previous_key_valid_until: until }) => [
  note(`Copy the key now. It is not shown again.${until ? ` The previous one works until ${moment(until)}.` : ''}`, 'warn'),
  copyable({ label: 'Key', text: key }),
  copyable({ label: 'Try it', text: shell('curl', '-i', `${publicURL()}/api/v1/auth/me`, '-H', `X-API-Key: ${key}`) }),
];

/** The form of a new key. It offers the scopes that the chosen organization can grant. */
const newKeyForm = component((/** @type {{org: string, owner: string}} */ { org, owner }) => {
  const [chosen, choose] = useState(org || defaultOrganization);
  const list = session.get()?.self_service;
  const seller = useData(async () => list && loadOrganization(chosen), chosen).data?.seller ?? chosen === defaultOrganization;
  const listed = seller ? undefined : list;
  const onChange = (/** @type {{target: HTMLInputElement}} */ event) => choose(event.target.value);
  return [
    isOperator() && html`<div onChange=${onChange}>${organizationField({ name: 'organization_id', value: org || defaultOrganization, required: true })}</div>`,
    form({ scopes: listed ? listed.find((scope) => scope !== '*') ?? '' : firstScope(), owner, window: '60' }, listed,
      field({ label: 'Environment', name: 'environment', options: { live: 'live', test: 'test' } })),
  ];
});

/** @param {string} org */
export const createKey = (org, owner = '') => change({
  title: 'New key', action: 'Create key',
  body: newKeyForm({ org, owner }),
  call(v) {
    const body = { ...bodyOf(v), organization_id: v.organization_id ?? org, environment: /** @type {Key['environment']} */ (v.environment) };
    return isOperator() ? admin('POST /v1/keys', { body: { ...body, note: v.note } }) : api('post', '/api/v1/api-keys', { body });
  },
  command: (v) => command('create', flag('organization', v.organization_id ?? org), ...flagsOf(bodyOf(v)),
    v.environment === 'test' && flag('environment', 'test'), flag('note', v.note), v.name.startsWith('-') && '--', v.name || 'NAME'),
  done: (made) => [capWarning(made), secretOnce(made)],
});

/** Only the fields that were changed, because the form cannot hold every value exactly. @param {Key} k @param {Values} v @returns {Partial<ReturnType<typeof bodyOf>>} */
function changesOf(k, v) {
  const before = new Map(Object.entries(bodyOf(formOf(k))));
  return Object.fromEntries(Object.entries(bodyOf(v)).filter(([name, value]) => JSON.stringify(value) !== JSON.stringify(before.get(name))));
}

/** The names that `--clear` has for the fields. @type {Values} */
const clearable = { scopes: 'scope', owner: 'owner', metadata: 'metadata', allowed_networks: 'network', expires_at: 'expires', rate_limit: 'limit' };

/** Warns before a change. @param {Key} k @param {string} effect */
const descendantsNote = (k, effect) => (k.descendants ? ` Keys that descend from it, and ${effect} too: up to ${k.descendants}.` : '');

/** The outcome of a change. It stays in the dialog if other keys are affected. @param {string} text @param {Partial<Key>} saved @param {View} [warning] */
function changed(text, { affected_keys: others }, warning) {
  if (!others && !warning) return text;
  return [html`<p>${text}</p>`, warning, others && note([sentence(others.detail), others.ids.map((id) => html`<div>${named(id)}</div>`)], 'warn')];
}

/** @param {Key} k */
const edit = (k) => change({
  title: `Edit ${quoted(k)}`, action: 'Save', body: form(formOf(k), k.effective_owner ? session.get()?.self_service : undefined),
  effect: `Its limit is ${limitOf(k)}.${isOperator() ? ' A new limit applies even if it is above the plan.' : ''}${descendantsNote(k, 'follow an earlier expiry or a removed scope')}`,
  call(v) {
    const [path, body] = [{ id: k.id }, changesOf(k, v)];
    return isOperator() ? admin('POST /v1/keys/{id}', { path, body: { ...body, note: v.note } }) : api('patch', '/api/v1/api-keys/{id}', { path, body });
  },
  command(v) {
    const body = changesOf(k, v);
    const kept = Object.keys(body.metadata ?? {});
    if (kept.length && Object.keys(k.metadata).some((name) => !kept.includes(name))) return false; // no flag removes a single pair
    const cleared = Object.entries(body).filter(([, value]) => !Object.keys(value ?? {}).length).map(([name]) => flag('clear', clearable[name]));
    return command('update', k.id, flag('name', body.name), ...flagsOf(body), ...resetFlags(k, body.rate_limit), ...cleared, flag('note', v.note));
  },
  done: (saved) => changed('The key was saved.', saved, isCapped(saved) && capWarning(saved)),
});

/** Sends the limit even if it is unchanged, which lifts its cap. @param {Key} k */
const setLimit = (k) => change({
  title: `Set the limit of ${quoted(k)}`, action: 'Set limit',
  effect: `Its limit is ${limitOf(k)}. The limit that you set applies even if it is above the plan. Leave it empty to remove the key’s own limit.`,
  body: limitFields({ v: formOf(k) }),
  call: (v) => admin('POST /v1/keys/{id}/limit', { path: { id: k.id }, body: v.limit ? { rate_limit: limitBody(v) } : { none: true } }),
  command: (v) => command('set-limit', k.id, ...flagsOf({ rate_limit: limitBody(v) }), ...resetFlags(k, limitBody(v)), !v.limit && '--none'),
  done: (saved) => `The limit is now ${limitOf(saved)}.`,
});

/** @param {Key} k */
const rotate = (k) => change({
  title: `Rotate ${quoted(k)}`, action: 'Rotate', effect: 'The key gets a new secret. Its id, scopes and limit stay.',
  body: [
    k.previous_key_valid_until && note(`The key was already rotated, and its first secret would work until ${moment(k.previous_key_valid_until)}. This rotation ends that secret immediately.`, 'warn'),
    field({ label: 'The previous secret expires', name: 'grace', value: '1', options: { 0: 'immediately', 1: 'in an hour', 24: 'in a day', 168: 'in a week' } }),
  ],
  call({ grace }) {
    const input = { path: { id: k.id }, body: { grace_period_seconds: +grace * 3600 } };
    return isOperator() ? admin('POST /v1/keys/{id}/rotate', input) : api('post', '/api/v1/api-keys/{id}/rotate', input);
  },
  command: ({ grace }) => command('rotate', k.id, flag('grace', `${grace}h`)),
  done: secretOnce,
});

/** Returns the id of the user at the beginning of a key's makers. @param {Key} k @returns {Promise<string>} */
const userBehind = async ({ created_by }) => (created_by.startsWith('key_') ? userBehind(await loadKey(created_by)) : created_by);

const disabledUser = component((/** @type {{k: Key}} */ { k }) => {
  const id = useData(() => userBehind(k), k.id).data;
  return [
    id ? named(id) : 'a user',
    small('The key descends from this disabled user. Its own switch is still on. An operator can bring it back on the user’s page.'),
  ];
});

/** A disabled owner or user stops a key, but leaves its own switch on. @param {Key} k */
const switchedOn = (k) => k.enabled || ['owner', 'user', 'disabled_organization'].includes(k.disabled_by ?? '');

/** @param {Key} k */
function toggle(k) {
  const [id, enabled] = [k.id, switchedOn(k)];
  const [action, label] = enabled ? ['disable', 'Disable'] : ['enable', 'Enable'];
  change({
    title: `${label} ${quoted(k)}`, action: label,
    effect: enabled ? `Every node refuses the key until you enable it again.${descendantsNote(k, 'stop working')}` : 'The key works again on every node.',
    call: () => (isOperator() ? admin('POST /v1/keys/{id}/{action}', { path: { id, action } }) : api('patch', '/api/v1/api-keys/{id}', { path: { id }, body: { enabled: !enabled } })),
    command: () => command(action, id),
    done: (saved) => changed(`The key is ${action}d.`, saved),
  });
}

/** @param {Key} k */
const revoke = (k) => change({
  title: `Revoke ${quoted(k)}`, action: 'Revoke', danger: true,
  effect: `The key stops working on every node.${descendantsNote(k, 'stop working')} Only an operator can undo this, within seven days.`
    + (k.owner ? '' : ' Keys that it created for owners are only disabled, so they can be enabled again.'),
  call: () => (isOperator() ? admin('POST /v1/keys/{id}/{action}', { path: { id: k.id, action: 'revoke' } }) : api('delete', '/api/v1/api-keys/{id}', { path: { id: k.id } })),
  command: () => command('revoke', k.id),
  done(revoked) {
    go(to('keys'));
    return changed('The key was revoked.', revoked ?? {});
  },
});

/** Sluice's own resources come last, and begin with "organizations". */
const ownResources = (all = session.get()?.scope_resources) => all?.slice(all.indexOf('organizations'));

/** Suggests a scope of the application. */
function firstScope() {
  const first = session.get()?.scope_resources?.[0];
  return first && first !== 'organizations' ? `${first}:read` : '';
}
