// All users, for operators.

import { admin, publicURL } from '../api.js';
import { change } from '../change.js';
import { day, flag, moment, shell } from '../format.js';
import { named } from '../names.js';
import { filters } from '../secret.js';
import { href, useData, useList } from '../state.js';
import { button, card, code, component, copyable, empty, enabledTag, facts, field, fields, heading, link, loaded, note, pages, table, tag, time, verifiedTag } from '../view.js';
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

export const user = component((/** @type {Place} */ { id }) => {
  const state = useData(() => admin('GET /v1/users/{id}', { path: { id } }).send(), id);
  const p = state.data;
  return [
    heading(p?.username || 'User', link('Why?', href('why', { subject: id }), 'button'), link('Audit', href('audit', { actor: id }), 'button'),
      p && !p.deleted_at && mayOperate() && [
        button('Set e-mail', () => setEmail(p)),
        button('Reset password', () => resetPassword(p)),
        p.disabled_at ? button('Enable', () => toggle(p)) : button('Disable', () => toggle(p), { look: 'bad' }),
      ]),
    loaded(state, (p) => [
      card('', facts({ Id: code(p.id), 'E-mail': addressOf(p), State: stateOf(p), Created: time(p.created_at) })),
      p.organizations.length > 0 && card('Organizations', table('Organizations', p.organizations, [['Name', 1, (o) => named(o.id, o.name)], ['Role', 1, (o) => o.role]])),
    ]),
  ];
});

/** @param {OneTimePassword} made */
const passwordOnce = ({ username, password, expires_at, links = [] }) => {
  if (!expires_at) return `${username} can now sign in through a provider.`;
  const secret = links.length > 0 ? 'one of these' : 'this password';
  return [
    note(`Give ${secret} to ${username}. It works once, until ${moment(expires_at)}. It is not shown again.`, 'warn'),
    password !== '' && copyable({ label: 'One-time password', text: password }),
    links.map((text) => copyable({ label: 'One-time link to a provider', text })),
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

/** @param {User} p */
function toggle({ id, username, disabled_at }) {
  const label = disabled_at ? 'Enable' : 'Disable';
  const action = label.toLowerCase();
  change({
    title: `${label} ${username}`, action: label, danger: !disabled_at,
    effect: disabled_at ? 'The user can sign in again, and the user’s keys work again.' : 'All sessions end. The user, and the keys that the user created, are refused.',
    body: field({ label: 'Reason, for the audit log', name: 'note' }),
    call: (body) => admin('POST /v1/users/{id}/{action}', { path: { id, action }, body }),
    command: (v) => shell('sluice', 'user', action, id, flag('note', v.note)),
    done: () => `${username} is ${action}d.`,
  });
}
