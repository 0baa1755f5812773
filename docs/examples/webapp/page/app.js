// The page. Each form calls the action with its name, and then the page is drawn again.

import { begin, call, config, finishProvider, forget, hasCode, isSignedIn, onSessionChange, prepareProvider, refresh, team } from './session.js';

/** @typedef {import('./session.js').Schemas} Schemas */

const linkPath = '/auth/identities/company/link';

/** The id of the organization whose heading is drawn. It follows `team` once that organization's lists have come. */
let organization = '';

/** The user whose data is drawn, or undefined. @type {Schemas['Me']['user'] | undefined} */
let shownUser;

/** The id of that user's personal organization. @type {string | undefined} */
let personal;

/** Returns the URL of an organization's notes. The API refuses it if the session is in another organization. @param {string} id */
const notesOf = (id) => `${config.api}?organization=${id}`;

/** What a link in a mail has brought: its kind, and perhaps a code. It waits for a click, because mail scanners open links. */
let mailed = new URLSearchParams();

/** Begins a session, and asks for the second factor if the user has one. @param {string} path @param {object} body @param {string} codeField */
async function signIn(path, body, codeField) {
  try {
    return await begin(path, body);
  } catch (error) {
    if (!hasCode(error, 'code_required')) throw error;
    return begin(path, { ...body, [codeField]: prompt('The code from your authenticator app, or a recovery code') });
  }
}

const unchanged = 'This link has changed nothing. It is used or expired, or belongs to another account.';

/** Returns a handler that throws every error again, unless it has this code. @param {string} code */
const unless = (code) => (/** @type {unknown} */ error) => (hasCode(error, code) ? undefined : Promise.reject(error));

/** @param {Schemas['Invitation']} invitation */
async function accept({ organization_id: id, organization_name: name }) {
  await call('POST', `/auth/me/invitations/${id}/accept`);
  mailed = new URLSearchParams();
  await refresh(id);
  return `You have joined ${name}.`;
}

/** @param {Schemas['Invitation']} invitation */
async function decline({ organization_id: id, organization_name: name }) {
  await call('DELETE', `/auth/me/invitations/${id}`);
  mailed = new URLSearchParams();
  return `You have declined to join ${name}.`;
}

/** An action gets the form's filled fields, and may return a message. @type {Record<string, (fields: Record<string, string>) => Promise<unknown>>} */
const actions = {
  async signUp(fields) {
    const registered = await begin('/auth/register', fields);
    return registered.mail_sent === false ? 'Your account is created, but no mail was sent. Ask for it again later.' : 'Open the link that we have mailed to you.';
  },
  signIn: (fields) => signIn('/auth/login', fields, 'code'),
  signOut: () => call('POST', '/auth/logout').then(forget),
  signOutEverywhere: () => call('POST', '/auth/logout-all').then(forget),
  deleteAccount: async (fields) => confirm('Delete your account and its notes?') && call('DELETE', '/auth/me', fields).then(forget),

  mailCode: (fields) => call('POST', '/auth/me/email', fields)
    .then((asked) => (asked.mail_sent === false ? 'Your address is changed, but no mail was sent. Ask for it again later.' : 'We have mailed you a link.')),
  async verify() {
    const user = await call('PUT', '/auth/me/email', { code: mailed.get('code') }).catch(unless('invalid_input'));
    if (!user) {
      const { email, email_verified: verified } = (await call('GET', '/auth/me')).user;
      return `${unchanged} Your address ${email} is ${verified ? 'already' : 'not'} verified.`;
    }
    mailed = new URLSearchParams();
    await refresh(); // services that verify tokens themselves refuse the earlier token
    return `Your address ${user.email} is verified.`;
  },
  forgot: (fields) => call('POST', '/auth/password/forgot', fields).then(() => 'If the account exists, we have mailed it a link.'),
  async reset(fields) {
    const session = await signIn('/auth/login', { ...fields, password: mailed.get('code') }, 'code').catch(unless('invalid_credentials'));
    if (!session) return `${unchanged} If you have used it already, sign in with the password that you chose then.`;
    mailed = new URLSearchParams();
    const { api_keys: keys = [], members = [], more = false } = session.standing_access ?? {};
    return [
      'Your password is changed.',
      keys.length && `Your API keys that still work: ${keys.map(({ name }) => name).join(', ')}.`,
      members.length && `Other members of your teams: ${members.map(({ username }) => username).join(', ')}. Remove those whom you do not know.`,
      more && 'There may be more keys or members.',
    ].filter(Boolean).join(' ');
  },

  async signInWithProvider() {
    const query = new URLSearchParams({ ...(await prepareProvider('signIn')), code_challenge_method: 'S256' });
    await leaveFor(`${config.sluice}/api/v1/auth/company?${query}`);
  },
  async link(fields) {
    const begun = await call('POST', linkPath, { ...fields, ...(await prepareProvider('link')) });
    await leaveFor(begun.authorization_url);
  },
  async addFactor(fields) {
    const { secret, ticket } = await call('POST', '/auth/me/totp', fields);
    for (let question = 'Add this key to your app'; ; question = 'That code is wrong. Check the key in your app') {
      const code = prompt(`${question}, and enter its code: ${secret}`);
      if (!code) return 'No second factor was added. Remove the key from your app.';
      const added = await call('PUT', '/auth/me/totp', { ticket, code }).catch(unless('invalid_input'));
      if (added) return showSecret(`Save these recovery codes: ${added.recovery_codes.join(' ')}`);
    }
  },

  createTeam: async (fields) => refresh((await call('POST', '/organizations', fields)).id),
  async deleteTeam() {
    if (!confirm('Delete this team, with its notes and keys?')) return;
    const doomed = organization;
    await refresh(personal);
    await call('DELETE', `/organizations/${doomed}`);
  },
  async invite({ person }) {
    const invited = await call('POST', `/organizations/${organization}/members`, { [person.includes('@') ? 'email' : 'username']: person, role: 'viewer' });
    return `You have invited ${person}${invited.mail_sent === false ? ', but no mail was sent' : ''}.`;
  },
  async createKey(fields) {
    const { key } = await call('POST', '/api-keys', { ...fields, organization_id: organization, scopes: ['notes:read'] });
    showSecret(`Save this key: ${key}`);
  },

  addNote: (fields) => call('POST', notesOf(organization), fields),
  clearNotes: async () => confirm('Delete all notes?') && call('DELETE', notesOf(organization)),
};

/** Never resolves, so that the page stays busy until it is gone. @param {string} url */
const leaveFor = (url) => new Promise(() => location.assign(url));

/** Takes up what a mail or a provider has put into the page's address. */
async function arrive() {
  const query = new URLSearchParams(location.search);
  mailed = new URLSearchParams(location.hash.slice(1));
  history.replaceState(null, '', location.pathname);
  await refresh();
  if (!query.has('state')) return;
  const { purpose, body } = finishProvider(query);
  await (purpose === 'link' ? call('POST', linkPath, body) : signIn('/auth/exchange', body, 'totp_code'));
}

/** @param {string} selector */
const element = (selector) => /** @type {HTMLElement} */ (document.querySelector(selector));

/** @template T @param {string} id @param {T[]} entries @param {(entry: T) => [string, Record<string, () => Promise<unknown>>?]} describe its text and buttons */
function list(id, entries, describe) {
  element(id).replaceChildren(
    ...entries.map(describe).map(([text, buttons = {}]) => {
      const item = Object.assign(document.createElement('li'), { textContent: text });
      for (const [textContent, action] of Object.entries(buttons)) {
        item.append(Object.assign(document.createElement('button'), { textContent, onclick: () => run(action) }));
      }
      return item;
    }),
  );
}

/** Shows a secret until the user has saved it, because Sluice will not tell it again. @param {string} textContent */
function showSecret(textContent) {
  const item = Object.assign(document.createElement('li'), { textContent });
  item.append(Object.assign(document.createElement('button'), { textContent: 'I have saved it', onclick: () => item.remove() }));
  element('#secrets').append(item);
}

/** Removes all that the page has of a user. Hiding it would not do, because the next user's page shows the same elements. */
function erase() {
  [shownUser, organization] = [undefined, ''];
  for (const part of document.querySelectorAll('ul, #user, #organization, #invited, [role=status]')) part.replaceChildren();
  for (const section of document.querySelectorAll('section')) section.hidden = true;
  for (const form of document.forms) form.reset();
}

/** Draws the first page of each list. It stops if the page has been erased meanwhile. @param {string} next the id of an organization */
async function drawLists(next) {
  const members = `/organizations/${next}/members`;
  const user = shownUser;
  // The teams come first. If this one is suspended, the other calls fail, and the user must still be able to open another.
  /** @type {Schemas['OrganizationList']} */
  const organizations = await call('GET', '/organizations');
  if (shownUser?.id !== user?.id) return;
  list('#organizations', organizations.data, ({ id, name }) => [name, { Open: () => refresh(id) }]);
  /** @type {{role: string, notes: string[]}} */
  const { role, notes } = await call('GET', notesOf(next));
  /** @type {Promise<[Schemas['InvitationList'], Schemas['MemberList'], Schemas['SessionList'], Schemas['IdentityList']]>} */
  const lists = Promise.all([
    call('GET', '/auth/me/invitations'),
    call('GET', members),
    call('GET', '/auth/sessions'),
    call('GET', '/auth/identities'),
  ]);
  const [invitations, people, sessions, identities] = await lists;
  const manages = ['owner', 'admin'].includes(role);
  /** @type {Schemas['Invitation'][]} */
  const sent = manages ? (await call('GET', `/organizations/${next}/invitations?include_ended=true`)).data : [];
  /** @type {Schemas['APIKey'][]} */
  const keys = manages ? (await call('GET', `/api-keys?organization_id=${next}`)).data : [];

  if (shownUser?.id !== user?.id) return;
  organization = next; // not earlier, because the user can click while the previous heading is still shown
  for (const form of document.forms) {
    if (form.dataset.roles) form.hidden = !form.dataset.roles.split(' ').includes(role);
  }
  personal = organizations.data.find((entry) => entry.personal && entry.role === 'owner')?.id;
  element('[name=deleteTeam]').hidden ||= next === personal;
  element('#organization').textContent = `Notes of ${organizations.data.find(({ id }) => id === organization)?.name}, as ${role}`;
  list('#notes', notes, (note) => [note]);
  element('#invited').textContent = invitations.data.length
    ? 'Check who has sent the invitation before you accept it.'
    : `No invitation is open for your address. You are a member of: ${organizations.data.map(({ name }) => name).join(', ')}. ` +
      'If the team is missing, sign in with the invited address, or ask for a new invitation.';
  list('#invitations', invitations.data, (invitation) => [
    `${invitation.sender_email ?? 'An unknown sender'} has invited you to ${invitation.organization_name}`,
    { Accept: () => accept(invitation), Decline: () => decline(invitation) },
  ]);
  list('#sent', sent, ({ email, username, ended_reason: reason }) => [`${email ?? username}: ${reason ? `invitation ended (${reason})` : 'invited'}`]);
  list('#members', people.data, ({ user_id: id, username, role: theirs }) => [
    `${username}: ${theirs}`,
    {
      ...(manages && theirs === 'viewer' && { 'Let write': () => call('PATCH', `${members}/${id}`, { role: 'member' }) }),
      ...(role === 'owner' && theirs !== 'owner' && { 'Make owner': () => call('PATCH', `${members}/${id}`, { role: 'owner' }) }),
      ...(manages && id !== user?.id && { Remove: () => call('DELETE', `${members}/${id}`) }),
    },
  ]);
  list('#keys', keys, ({ id, name }) => [name, { Revoke: () => call('DELETE', `/api-keys/${id}`) }]);
  list('#sessions', sessions.data, ({ id, created_at: since }) => [`Session since ${since}`, { End: () => call('DELETE', `/auth/sessions/${id}`) }]);
  list('#identities', identities.data, ({ provider, email }) => [`Linked to ${provider} as ${email}`]);
}

async function draw() {
  /** @type {Schemas['Me'] | undefined} */
  const me = isSignedIn() ? await call('GET', '/auth/me').catch((error) => (isSignedIn() ? Promise.reject(error) : undefined)) : undefined;
  const user = isSignedIn() ? me?.user : undefined;
  if (shownUser && shownUser.id !== user?.id) erase();
  shownUser = user;
  element('#signed-out').hidden = Boolean(user);
  element('#signed-in').hidden = !user;
  element('#unverified').hidden = !user || user.email_verified;
  element('#verified').hidden = !user?.email_verified;
  element('#verify').hidden = mailed.get('kind') !== 'verify';
  element('#verify button').hidden = !user; // the code works only in a session of its account
  element('#reset').hidden = mailed.get('kind') !== 'reset';
  element('#invited').hidden = mailed.get('kind') !== 'invitation';
  element('#invited').textContent = 'To see the invitation, sign in or sign up with the invited address, and verify it.';
  element('#user').textContent = user ? `${user.username} <${user.email}>` : '';
  if (user?.email_verified) await drawLists(team);
}

/** Runs an action, and shows its result. @param {() => Promise<unknown>} action */
async function run(action) {
  element('main').ariaBusy = 'true';
  const messages = new Set(); // both steps may fail for one reason
  for (const step of [action, draw]) messages.add(await step().catch((error) => `Failed: ${error.message}`));
  element('[role=status]').textContent = [...messages].filter((message) => typeof message === 'string').join(' ');
  element('main').ariaBusy = 'false';
}

for (const form of document.forms) {
  form.addEventListener('submit', (event) => {
    event.preventDefault();
    const filled = [...new FormData(form)].filter(([, value]) => value).map(([name, value]) => [name, String(value)]);
    run(async () => {
      const message = await actions[form.getAttribute('name') ?? ''](Object.fromEntries(filled));
      form.reset(); // only now, so that a failure keeps what was typed
      return message;
    });
  });
}
addEventListener('hashchange', () => run(arrive)); // a mail's link may open in this tab
// "Back" can restore the page as it was, also after a sign-out. So the page leaves empty, and asks for the session again.
addEventListener('pagehide', erase);
addEventListener('pageshow', ({ persisted }) => persisted && run(refresh));
onSessionChange(() => {
  erase();
  run(refresh);
});
run(arrive);
