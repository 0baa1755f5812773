// Organizations, their members and their invitations. Users manage their own; operators see all, and set plans.

import { admin, api, isOperator, session } from '../api.js';
import { change } from '../change.js';
import { day, flag, shell } from '../format.js';
import { defaultOrganization, loadOrganization, named } from '../names.js';
import { filters } from '../secret.js';
import { go, href, useData, useList } from '../state.js';
import { button, card, code, component, empty, facts, field, fields, heading, link, loaded, note, pages, prose, row, small, tag, time } from '../view.js';
import { account, mayInspect, mayManage, mayOperate, roleIn } from '../viewer.js';
import { senderOf } from './invited.js';
import { usage } from './usage.js';

const noteField = () => field({ label: 'Reason, for the audit log', name: 'note', hint: 'Only operators and sellers can read it.' });

export const organizations = component((/** @type {Place} */ { query: { search } }) => {
  /** @type {List<Organization>} */
  const list = useList((cursor) => (isOperator() ? admin('GET /v1/organizations', { query: { search, cursor } }) : api('get', '/api/v1/organizations', { query: { cursor } })).send(), search);
  const create = () => change({
    title: 'New organization', action: 'Create', effect: 'You get the role owner in it.', body: field({ label: 'Name', name: 'name', required: true }),
    call: ({ name }) => api('post', '/api/v1/organizations', { body: { name } }),
    done: () => 'The organization was created.',
  });
  return [
    heading('Organizations', !isOperator() && button('New organization', create, { look: 'primary' })),
    isOperator() && filters(field({ label: 'Search', placeholder: 'part of a name or id', name: 'search', value: search })),
    card('', pages('Organizations', list, empty('No organization matches', 'Try a shorter part of the name.'), [
      ['Name', 8, (o) => [named(o.id, o.name), ' ', o.personal && tag('personal'), ' ', o.seller && tag('seller', 'good'), ' ', o.disabled_at && tag('disabled', 'bad'), small(o.id)], 'wide'],
      !isOperator() && ['Your role', 2, (o) => o.role],
      ['Plan', 2, (o) => o.plan ?? 'none'],
      ['Created', 2, (o) => time(o.created_at, day)],
    ])),
    !isOperator() && invitations({ org: '' }),
    session.get()?.mail && !account.get()?.user.email_verified && note(['Invitations to your e-mail address appear once you ', link('verify it', href('account')), '.']),
  ];
});

/** @type {Record<string, string>} */
const endings = {
  password_changed: 'The sender’s password changed.', key_rotated: 'The sending key was rotated.', sender_deleted: 'The sender’s account was deleted.',
  sender_not_allowed: 'The sender can no longer give this role.',
};

/** The invitations of an organization, or else the open ones to the user. */
const invitations = component((/** @type {{org: string}} */ { org }) => {
  const list = useList((cursor) => (org
    ? api('get', '/api/v1/organizations/{id}/invitations', { path: { id: org }, query: { cursor, include_ended: true } })
    : api('get', '/api/v1/auth/me/invitations', { query: { cursor } })).send(), org);
  /** @param {string} action @param {string} of @param {string} done @param {Call<unknown>} call */
  const control = (action, of, done, call) =>
    button(action, () => change({ title: `${action} the invitation: ${of}`, action, call: () => call, done: () => `The invitation was ${done}.` }), { of });
  /** @param {Schemas['Invitation']} invitation */
  function controls({ organization_id: id, organization_name: name, user_id, username, email, role, ended_reason }) {
    const who = email ?? username;
    if (org) {
      const mayOpen = !ended_reason || ended_reason === 'sender_not_allowed'; // the sender may get the right back
      return [
        ended_reason && button('Invite again', () => change({
          title: `Invite ${who} again`, action: 'Invite again', effect: `The role is ${role}. After a break-in, first check that you know this person.`,
          call: () => invite(id, who, role), done: afterInviting,
        }), { of: who }),
        mayOpen && control('Withdraw', who, 'withdrawn', api('delete', '/api/v1/organizations/{id}/invitations/{user_id}', { path: { id, user_id: email ?? user_id } })),
      ];
    }
    return [
      control('Accept', name, 'accepted', api('post', '/api/v1/auth/me/invitations/{id}/accept', { path: { id } })),
      control('Decline', name, 'declined', api('delete', '/api/v1/auth/me/invitations/{id}', { path: { id } })),
    ];
  }
  return Boolean(list.data?.length || list.previous) && card('Invitations', pages('Invitations', list, null, [
    org ? ['Invited', 4, (i) => i.email ?? i.username] : ['Organization', 4, (i) => i.organization_name],
    ['From', 4, (i) => (i.ended_reason && !i.sender_email ? 'unknown' : senderOf(i))],
    ['Role', 2, (i) => i.role],
    ['Expires', 3, (i) => (i.ended_reason ? [tag('ended', 'warn'), small(endings[i.ended_reason] ?? i.ended_reason)] : time(i.expires_at))],
    ['', 3, (i) => row(controls(i)), 'wide'],
  ]));
});

export const organization = component((/** @type {Place} */ { id }) => {
  const path = { id };
  const state = useData(() => loadOrganization(id), id);
  const members = useList((cursor) => {
    const input = { path, query: { cursor } };
    return (isOperator() ? admin('GET /v1/organizations/{id}/members', input) : api('get', '/api/v1/organizations/{id}/members', input)).send();
  }, id);
  const o = state.data;
  const manages = !isOperator() && mayManage(id);
  return [
    heading(o?.name ?? 'Organization', mayInspect(id) && Object.entries({ Overview: '', Owners: 'owners', Keys: 'keys', Audit: 'audit' }).map(([name, page]) => link(name, href(page, { org: id }), 'button')), o && !o.deleted_at && [
      mayOperate() && button('Set plan', () => setPlan(o)),
      mayOperate() && !o.seller && button('Make a seller', () => makeSeller(o)),
      mayOperate() && o.disabled_at && button('Enable', () => enable(o)),
      mayOperate() && !o.disabled_at && id !== defaultOrganization && button('Disable', () => disable(o), { look: 'bad' }),
      manages && button('Rename', () => rename(o)),
      roleIn(id) === 'owner' && !o.personal && button('Delete', () => remove(o), { look: 'bad' }),
    ]),
    loaded(state, (o) => [
      card('', facts({ Id: code(id), Plan: o.plan ?? 'none', Seller: o.seller ? 'yes' : 'no', 'Your role': o.role, Created: time(o.created_at), Disabled: o.disabled_at && time(o.disabled_at), Deleted: o.deleted_at && time(o.deleted_at) })),
      isOperator() && usage({ org: id }),
      card('Members', pages('Members', members, empty('No members', 'The audit log shows when they left.'), [
        ['User', 4, (m) => [named(m.user_id, m.username), small(m.invited_email && `invited as ${m.invited_email}`)]],
        ['Role', 2, (m) => m.role],
        ['Since', 3, (m) => time(m.created_at, day)],
        !isOperator() && ['', 3, (m) => memberControls(o, m), 'wide'],
        mayOperate() && !o.deleted_at && ['', 3, (m) => !(o.personal && m.role === 'owner') && button('Remove', () => removeMember(o, m), { of: m.username, look: 'bad' }), 'wide'],
      ]), manages && button('Add member', () => addMember(o))),
      manages && invitations({ org: id }),
    ]),
  ];
});

/** @param {Organization} o @param {Role} value */
const roleField = (o, value) => field({
  label: 'Role', name: 'role', value,
  options: { viewer: 'viewer: reads', member: 'member: reads and writes', admin: 'admin: manages keys and members', ...(o.role === 'owner' && !o.personal && { owner: 'owner: everything' }) },
});

/** @param {Organization} o */
const addMember = (o) => change({
  title: 'Add a member', action: 'Add',
  effect: `A user name needs an account. An invitation to an e-mail address waits for seven days${session.get()?.mail ? '' : ', but no mail is sent'}. `
    + (session.get()?.registration_open ? 'The person can sign up meanwhile.' : 'Registration is closed, so an operator must create an account for a person who has none.'),
  body: fields(field({ label: 'User name or e-mail', name: 'who', required: true }), roleField(o, 'member')),
  call: ({ who, role }) => invite(o.id, who, /** @type {Role} */ (role)),
  done: afterInviting,
});

/** @param {string} id @param {string} who a user name or an address @param {Role} role */
const invite = (id, who, role) =>
  api('post', '/api/v1/organizations/{id}/members', { path: { id }, body: { [who.includes('@') ? 'email' : 'username']: who, role } });

/** A warning keeps the dialog open, so that the sender cannot miss it. @param {Schemas['Member']} member */
function afterInviting({ username, mail_sent, status }) {
  if (mail_sent === false) return note('The address was invited, but no mail was sent. Tell the person to sign in with that address, or invite it again later.', 'warn');
  return username ? `${username} was ${status === 'invited' ? 'invited' : 'added'}.` : 'The address was invited.';
}

/** @param {Organization} o @param {Schemas['Member']} member */
function memberControls(o, { user_id, username, role }) {
  if (o.personal && role === 'owner') return null;
  const path = { id: o.id, user_id };
  const self = user_id === account.get()?.user.id;
  const may = mayManage(o.id) && (role !== 'owner' || o.role === 'owner');
  const action = self ? 'Leave' : 'Remove';
  return row(
    may && button('Change role', () => change({
      title: `Change the role of ${username}`, action: 'Save', body: roleField(o, role),
      call: (v) => api('patch', '/api/v1/organizations/{id}/members/{user_id}', { path, body: { role: /** @type {Role} */ (v.role) } }),
      done: () => 'The role was changed.',
    }), { of: username }),
    (may || self) && button(action, () => change({
      title: self ? `Leave “${o.name}”` : `Remove ${username}`, action, danger: true, effect: `The keys that ${username} created stay valid.`,
      call: () => api('delete', '/api/v1/organizations/{id}/members/{user_id}', { path }),
      done() {
        if (self) go(href('organizations'));
        return `${username} is no longer a member.`;
      },
    }), { of: username, look: 'bad' }),
  );
}

/** An operator's removal. @param {Organization} o @param {Schemas['Member']} member */
const removeMember = ({ id }, { user_id, username }) => change({
  title: `Remove ${username}`, action: 'Remove', danger: true, effect: `The keys that ${username} created stay valid.`,
  body: noteField(),
  call: (body) => admin('POST /v1/organizations/{id}/members/{user_id}/remove', { path: { id, user_id }, body }),
  command: (v) => shell('sluice', 'member', 'remove', id, user_id, flag('note', v.note)),
  done: () => `${username} is no longer a member.`,
});

/** @param {Organization} o */
const rename = ({ id, name }) => change({
  title: `Rename “${name}”`, action: 'Rename', body: field({ label: 'Name', name: 'name', value: name, required: true }),
  call: ({ name }) => api('patch', '/api/v1/organizations/{id}', { path: { id }, body: { name } }),
  done: () => 'The organization was renamed.',
});

/** @param {Organization} o */
const remove = ({ id, name }) => change({
  title: `Delete “${name}”`, action: 'Delete', danger: true, confirm: name, effect: 'All its keys stop working. Only an operator can undo this, from a backup.',
  call: () => api('delete', '/api/v1/organizations/{id}', { path: { id } }),
  done() {
    go(href('organizations'));
    return 'The organization was deleted.';
  },
});

/** What a suspension of the organization would stop. */
const stops = component((/** @type {{id: string}} */ { id }) => {
  const preview = useData(() => admin('POST /v1/organizations/{id}/disable', { path: { id }, body: { dry_run: true } }).send(), id);
  return loaded(preview, ({ stops }) => note(prose(stops.detail), 'warn'));
});

/** @param {Organization} o */
const disable = ({ id, name, seller }) => change({
  title: `Disable “${name}”`, action: 'Disable', danger: true, confirm: seller ? name : undefined,
  body: [stops({ id }), noteField()],
  call: ({ note }) => admin('POST /v1/organizations/{id}/disable', { path: { id }, body: { note } }),
  command: (v) => shell('sluice', 'org', 'disable', id, flag('note', v.note)),
  done: () => 'The organization is disabled.',
});

/** @param {Organization} o */
const enable = ({ id, name }) => change({
  title: `Enable “${name}”`, action: 'Enable', effect: 'Its keys and sessions work again.', body: noteField(),
  call: ({ note }) => admin('POST /v1/organizations/{id}/enable', { path: { id }, body: { note } }),
  command: (v) => shell('sluice', 'org', 'enable', id, flag('note', v.note)),
  done: () => 'The organization is enabled.',
});

/** @param {Organization} o */
const makeSeller = ({ id, name }) => change({
  title: `Make “${name}” a seller`, action: 'Make a seller', effect: 'Its admins can then give its owners any plan, override their limits, and add credits. Its members pass routes that need scopes, and can name any owner.',
  call: () => admin('POST /v1/organizations/{id}/seller', { path: { id }, body: { seller: true } }),
  command: () => shell('sluice', 'org', 'set-seller', id),
  done: () => 'The organization is a seller now.',
});

/** @param {Organization} o */
const setPlan = ({ id, name, plan }) => change({
  title: `Set the plan of “${name}”`, action: 'Set plan', effect: 'The plan sets the limit of the organization’s keys and members. Plans are defined in the settings.',
  body: field({ label: 'Plan', name: 'plan', value: plan ?? '', options: { '': 'none', ...Object.fromEntries(session.get()?.plans?.map((p) => [p, p]) ?? []) } }),
  call: ({ plan }) => admin('POST /v1/organizations/{id}/plan', { path: { id }, body: { plan } }),
  command: ({ plan }) => shell('sluice', 'org', 'set-plan', id, plan || '--none'),
  done: () => 'The plan was set.',
});
