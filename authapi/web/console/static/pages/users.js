// All users, for operators.

import { admin, publicURL } from '../api.js';
import { change } from '../change.js';
import { day, flag, moment, number, sentence, shell } from '../format.js';
import { named } from '../names.js';
import { filters } from '../secret.js';
import { href, useData, useList } from '../state.js';
import { button, card, code, component, copyable, empty, enabledTag, facts, field, fields, heading, html, link, loaded, note, pages, table, tag, time, verifiedTag } from '../view.js';
import { mayOperate } from '../viewer.js';

/** @param {User} p */
function stateOf(p) {
  if (p.deleted_at) return tag('deleted');
  return p.must_verify_email && !p.disabled_at ? tag('locked', 'warn') : enabledTag(!p.disabled_at);
}

/** @param {User} p */
const addressOf = (p) => p.email && [p.email, ' ', verifiedTag(p.email_verified)];

export const users = component((/** @type {Place} */ { query: { search } }) => [
  heading('Users', mayOperate() && button('New user', create, { look: 'primary' })),
  filters(field({ label: 'Search', placeholder: 'part of a name, e-mail address or id', name: 'search', value: search })),
  card('', pages('Users', useList((cursor) => admin('GET /v1/users', { query: { search, cursor } }).send(), search), search
    ? empty('No user matches', 'Try a shorter part of the name.')
    : empty('No users yet', `Create the first one, or let users sign up at \`${publicURL()}/console/\`.`), [
    ['User', 4, (p) => named(p.id, p.username)],
    ['E-mail', 5, addressOf, 'wide'],
    ['State', 2, stateOf],
    ['Created', 2, (p) => time(p.created_at, day)],
  ])),
]);

/** During an upgrade, the node may not know expand. @param {string} id */
const loadUser = (id) => admin('GET /v1/users/{id}', { path: { id }, query: { expand: 'seller_keys' } }).send()
  .catch((error) => (error.status === 422 ? admin('GET /v1/users/{id}', { path: { id } }).send() : Promise.reject(error)));

/** @param {StoppedKeys} keys */
function countOf({ count, complete }) {
  if (complete) return number(count);
  return count ? `at least ${number(count)}` : 'an unknown number';
}

export const user = component((/** @type {Place} */ { id }) => {
  const state = useData(() => loadUser(id), id);
  const p = state.data;
  return [
    heading(p?.username || 'User', link('Why?', href('why', { subject: id }), 'button'), link('Audit', href('audit', { about: id }), 'button'),
      p && !p.deleted_at && mayOperate() && [
        button('Set e-mail', () => setEmail(p)),
        button('Reset password', () => resetPassword(p)),
        p.disabled_at ? button('Enable', () => enable(p)) : button('Disable', () => disable(p), { look: 'bad' }),
      ],
      p?.disabled_at && p.seller_keys && mayOperate() && button(p.keep_seller_keys ? 'Was stolen' : 'Has left', () => changeReason(p), { look: 'bad' })),
    loaded(state, (p) => [
      card('', facts({
        Id: code(p.id), 'E-mail': addressOf(p), State: stateOf(p), Created: time(p.created_at),
        'Keys in sellers': p.seller_keys && `${countOf(p.seller_keys)}, ${p.disabled_at && !p.keep_seller_keys ? 'stopped' : 'working'}`,
      })),
      p.organizations.length > 0 && card('Organizations', table('Organizations', p.organizations, [['Name', 1, (o) => named(o.id, o.name)], ['Role', 1, (o) => o.role]])),
    ]),
  ];
});

/** @param {string} advice @param {WorkingKeys} keys */
const workingKeys = (advice, { api_keys, more }) => [
  note(advice, 'warn'),
  api_keys.length > 0 && table('Keys that still work', api_keys, [['Name', 1, (k) => k.name], ['Begins with', 1, (k) => code(k.prefix)], ['Id', 2, (k) => code(k.id), 'wide']]),
  more && html`<p>There may be more keys.</p>`,
];

/** @param {OneTimePassword} made */
const passwordOnce = ({ username, password, expires_at, links = [], stays }) => {
  const keys = stays && (stays.api_keys.length > 0 || stays.more) && workingKeys('These keys still work. After a break-in, revoke or rotate them.', stays);
  if (!expires_at) {
    const outcome = `${username} can now sign in through a provider.`;
    return keys ? [html`<p>${outcome}</p>`, keys] : outcome;
  }
  const secret = links.length > 0 ? 'one of these' : 'this password';
  return [
    note(`Give ${secret} to ${username}. It works once, until ${moment(expires_at)}. It is not shown again.`, 'warn'),
    password !== '' && copyable({ label: 'One-time password', text: password }),
    links.map((text) => copyable({ label: 'One-time link to a provider', text })),
    keys,
  ];
};

const verifiedField = () => field({
  label: 'The address is', name: 'verified', options: { '': 'not checked', true: 'verified by me' },
  hint: 'Whoever has a verified address gets the invitations to it.',
});

const create = () => change({
  title: 'New user', action: 'Create',
  body: [fields(field({ label: 'User name', name: 'username', required: true }), field({ label: 'E-mail', name: 'email', type: 'email', required: true })), verifiedField()],
  call: ({ username, email, verified }) => admin('POST /v1/users', { body: { username, email, email_verified: verified ? true : undefined } }),
  command: (v) => shell('sluice', 'user', 'create', v.username || 'NAME', v.email || 'E-MAIL', v.verified && '--verified'),
  done: passwordOnce,
});

/** @param {User} p */
const setEmail = ({ id, username, email }) => change({
  title: `Set the e-mail address of ${username}`, action: 'Save', effect: 'To verify the present address, leave it as it is. No mail is sent.',
  body: [field({ label: 'E-mail', name: 'email', type: 'email', value: email, required: true }), verifiedField()],
  call: (v) => admin('POST /v1/users/{id}/email', { path: { id }, body: { email: v.email, email_verified: v.verified ? true : undefined } }),
  command: (v) => shell('sluice', 'user', 'set-email', id, v.email || 'E-MAIL', v.verified && '--verified'),
  done: (p) => `${username} has the ${p.email_verified ? 'verified' : 'unverified'} address ${p.email}.`,
});

/** @param {User} p */
const resetPassword = ({ id, username }) => change({
  title: `Reset the password of ${username}`, action: 'Reset password', danger: true, effect: 'The password and all sessions end. You get a one-time password or link to pass on.',
  call: () => admin('POST /v1/users/{id}/password', { path: { id } }),
  command: () => shell('sluice', 'user', 'set-password', id),
  done: passwordOnce,
});

const noteField = () => field({ label: 'Reason, for the audit log', name: 'note', hint: 'Only operators and sellers can read it.' });

/** @param {User} p */
const enable = ({ id, username }) => change({
  title: `Enable ${username}`, action: 'Enable', effect: 'The user can sign in again, and the user’s keys work again.', body: noteField(),
  call: (body) => admin('POST /v1/users/{id}/enable', { path: { id }, body }),
  command: (v) => shell('sluice', 'user', 'enable', id, flag('note', v.note)),
  done: () => `${username} is enabled.`,
});

/** @param {User} p */
function afterDisabling({ username, keep_seller_keys, affected_keys, seen_keys }) {
  const outcome = `${username || 'The user'} is disabled${keep_seller_keys ? ', but the keys in sellers keep working' : ''}.`;
  if (!affected_keys && !seen_keys) return outcome;
  return [html`<p>${outcome} ${affected_keys && sentence(affected_keys.detail)}</p>`, seen_keys && workingKeys(sentence(seen_keys.detail), seen_keys)];
}

/** The choice has no default, because each answer does harm in the other case. @param {User} p */
const disable = ({ id, username, seller_keys }) => change({
  title: `Disable ${username}`, action: 'Disable', danger: true,
  effect: seller_keys
    ? `All sessions end, and the user’s keys outside sellers stop. Keys in sellers that descend from this user, including customers’ keys: ${countOf(seller_keys)}.`
    : 'All sessions end. The user, and the keys that the user created, are refused.',
  body: [
    seller_keys && field({
      label: 'What has happened', name: 'why', required: true,
      options: { '': 'choose one', left: 'has left: these keys keep working', stolen: 'was stolen: these keys stop' },
    }),
    noteField(),
  ],
  call: ({ why, note }) => admin('POST /v1/users/{id}/disable', { path: { id }, body: { note, keep_seller_keys: why ? why === 'left' : undefined } }),
  command: (v) => shell('sluice', 'user', 'disable', id, v.why === 'left' && '--keep-seller-keys', v.why === 'stolen' && '--yes', flag('note', v.note)),
  done: afterDisabling,
});

/** @param {User} p */
function changeReason({ id, username, keep_seller_keys, seller_keys }) {
  const keep = !keep_seller_keys;
  const keys = `The keys in sellers that descend from this user (${seller_keys && countOf(seller_keys)})`;
  change({
    title: `${username || 'The user'} ${keep ? 'has left' : 'was stolen'}`, action: keep ? 'Let the keys work' : 'Stop the keys', danger: true,
    effect: keep ? `${keys} work again, including any that a thief has created.` : `${keys} stop working, including customers’ keys.`,
    body: noteField(),
    call: ({ note }) => admin('POST /v1/users/{id}/disable', { path: { id }, body: { note, keep_seller_keys: keep } }),
    command: (v) => shell('sluice', 'user', 'disable', id, keep && '--keep-seller-keys', '--yes', flag('note', v.note)),
    done: afterDisabling,
  });
}
