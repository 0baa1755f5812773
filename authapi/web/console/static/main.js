// The frame around the pages: the sign-in, the menu, and the notice that the node is lost.

import { render } from './lib/preact.js';
import { useErrorBoundary, useLayoutEffect } from './lib/hooks.js';
import { admin, api, isOperator, lostAt, session } from './api.js';
import { announcement, closeDialog, openDialog } from './change.js';
import { clock, sentence } from './format.js';
import { mailedLink, takeMailedLink } from './mail.js';
import { go, href, live, place, reload, stale, useData } from './state.js';
import { button, card, component, empty, failure, field, focusTitle, heading, html, link, loaded, note, row, useAction } from './view.js';
import { account, loadAccount, loadSession, mayInspect, mayOperate, mustEnrol, organizationID, roleIn, to } from './viewer.js';
import { ownAccount } from './pages/account.js';
import { addressVerified, confirmAddress, locked } from './pages/address.js';
import { audit } from './pages/audit.js';
import { invited } from './pages/invited.js';
import { key, keys } from './pages/keys.js';
import { loadFigures, nodes, otherNodes } from './pages/nodes.js';
import { organization, organizations } from './pages/organizations.js';
import { overview } from './pages/overview.js';
import { owner, owners } from './pages/owners.js';
import { requests } from './pages/requests.js';
import { resetPassword } from './pages/reset.js';
import { settings } from './pages/settings.js';
import { arrive, redeemLink, signIn } from './pages/signin.js';
import { organizationOverview } from './pages/usage.js';
import { user, users } from './pages/users.js';
import { why } from './pages/why.js';

/** @returns {{path: string, name: string, all: (place: Place) => View, one?: (place: Place) => View, hidden?: boolean}[]} */
const menu = () => [
  { path: '', name: 'Overview', all: isOperator() ? overview : organizationOverview, hidden: !mayInspect() },
  { path: 'why', name: 'Why?', all: why },
  { path: 'requests', name: 'Requests', all: requests, hidden: !isOperator() },
  { path: 'owners', name: 'Owners', all: owners, one: owner, hidden: !mayInspect() },
  { path: 'keys', name: 'Keys', all: keys, one: key, hidden: !mayInspect() },
  { path: 'organizations', name: 'Organizations', all: organizations, one: organization },
  { path: 'users', name: 'Users', all: users, one: user, hidden: !isOperator() },
  { path: 'audit', name: 'Audit', all: audit, hidden: !mayInspect() },
  { path: 'nodes', name: 'Nodes', all: nodes, hidden: !isOperator() },
  { path: 'settings', name: 'Settings', all: settings, hidden: !isOperator() },
  { path: 'account', name: 'Account', all: ownAccount, hidden: isOperator() },
].filter((entry) => !entry.hidden);

/** @param {Place} at */
const entryOf = (at) => menu().find((entry) => !at.page || entry.path === at.page);

/** The page's address of the icon has its hash, so the browser has cached it. */
const icon = document.querySelector('link[rel=icon]')?.getAttribute('href');

const brand = () => html`<div class="brand"><img src=${icon} alt="" width="24" height="24" />Sluice</div>`;

const content = component((/** @type {Place} */ at) => {
  const [crash] = useErrorBoundary((error) => console.error(error));
  const entry = entryOf(at);
  if (crash) return [heading('This page failed'), card('', empty(String(crash), 'Reload the page. The nodes may have been upgraded.'))];
  if (!isOperator() && !roleIn()) return [heading('Not your organization'), card('', empty('You are not a member', 'Ask an admin to add you, or choose one of your organizations.'))];
  const aboutUser = at.page === 'account' || (at.page === 'organizations' && !at.id);
  if (!aboutUser && account.get()?.organizations.find((o) => o.id === organizationID())?.disabled_at) {
    return [heading('Suspended'), card('', empty('This organization is suspended', 'Its keys do not work. Ask the provider of this API.'))];
  }
  if (!entry) return [heading('No such page'), card('', empty('There is no such page for your role', 'Choose a page from the menu.'))];
  return ((at.id && entry.one) || entry.all)({ ...at });
});

/** A session's cookie belongs to the name by which the page calls this machine. @param {string} url */
const onSameHost = (url) => (location.hostname === 'localhost' ? url.replace('//127.0.0.1:', '//localhost:') : url);

const lostNotice = component((/** @type {{since: number}} */ { since }) => {
  useData(() => admin('GET /console/session').send(), '', live);
  const others = otherNodes.use();
  return html`<div role="alert">${note([
    html`<strong>No response since ${clock(since)}.</strong> The page shows what it knew then, and keeps trying.`,
    others.length > 0 && row('Other nodes:', others.map((node) => link(node.name, onSameHost(node.console_url) + location.hash))),
  ], 'warn')}</div>`;
});

const staleNotice = component(() => {
  const [error] = stale.use();
  return error && html`<div role="alert">${note(html`<strong>Not up to date.</strong> ${sentence(error.message)} The page keeps trying.`, 'warn')}</div>`;
});

// Tabs share their session, so a sign-out empties them all.
const tabs = new BroadcastChannel('sign-out');
tabs.addEventListener('message', () => {
  render(null, document.body);
  location.replace(location.pathname);
});

async function signOut() {
  await (isOperator() ? admin('DELETE /console/session') : api('post', '/api/v1/auth/logout', {})).send();
  tabs.postMessage(null);
  location.replace(location.pathname);
}

/**
 * The page that a user gets before all others, or null. A locked account verifies its address before it sets up a second factor.
 * @param {NonNullable<ReturnType<typeof account.get>>} me @param {import('./mail.js').MailedLink | null} mailed
 */
function firstStep({ user, factor }, mailed) {
  if (mailed?.kind === 'verify' && mailed.used) return addressVerified({ user });
  if (!user.must_verify_email && mustEnrol(factor)) return ownAccount({});
  if (mailed?.kind === 'verify') return confirmAddress({ user, code: mailed.code, key: mailed.code });
  if (user.must_verify_email) return locked({ user });
  return mailed?.kind === 'invitation' ? invited({ user, key: mailed }) : null;
}

const frame = component(() => {
  const at = place.use();
  const me = account.use();
  const since = lostAt.use();
  const mailed = mailedLink.use();
  const leaving = useAction();
  const org = organizationID();
  const state = useData(async () => void (await (isOperator() ? Promise.all([loadSession(), loadFigures()]) : loadAccount())));
  useLayoutEffect(() => () => account.set(null), []);
  useLayoutEffect(() => {
    closeDialog();
    scrollTo(0, 0);
    (/** @type {HTMLElement | null} */ (document.querySelector('main [autofocus]')) ?? document.querySelector('h1'))?.focus();
  }, [at.page, at.id]);
  const first = me && firstStep(me, mailed);
  if (!isOperator() && !me) return door(loaded(state, () => null));
  if (first) return door([first, failure(leaving.error), button('Sign out', () => leaving.run(signOut))]);
  return html`<div class="frame">
    <header class="side">
      <button class="skip" onClick=${focusTitle}>Skip to the page</button>
      ${brand()}
      <nav aria-label="Pages">
        ${menu().map(({ path, name }) => html`<a key=${path} href=${to(path)} aria-current=${path === entryOf(at)?.path ? 'page' : undefined}>${name}</a>`)}
      </nav>
      ${me && (me.organizations.length > 1 || !roleIn()) && field({
        label: 'Organization', name: 'org', value: org,
        options: { ...(!roleIn() && { [org]: 'Choose one' }), ...Object.fromEntries(me.organizations.map((o) => [o.id, o.name])) },
        onChange: (/** @type {{target: HTMLSelectElement}} */ { target }) => go(href(mayInspect(target.value) ? at.page : '', { org: target.value })),
      })}
      <div class="who">
        <small>${me ? me.user.username : `${session.get()?.name || 'Operator'}${mayOperate() ? '' : ' (read only)'} · ${session.get()?.cluster}`}</small>
        ${button('Sign out', () => leaving.run(signOut))}
      </div>
    </header>
    <main>
      ${content({ ...at, key: `${at.page}/${at.id}/${me && org}` })}
      <div class="floating">${failure(leaving.error)}${since ? lostNotice({ since }) : staleNotice({})}${announcement({})}</div>
      ${openDialog({})}
    </main>
  </div>`;
});

/** @param {View} body */
const door = (body) => html`<main class="door">${brand()}${body}</main>`;

const start = component(() => door(loaded(useData(arrive), () => null)));

const app = component(() => {
  const now = session.use();
  const mailed = mailedLink.use();
  if (!now) return start({});
  if (mailed?.kind === 'reset' && !isOperator()) return door(resetPassword({ resetCode: mailed.code, key: mailed.code }));
  return now.signed_in ? frame({}) : door(signIn(now));
});

/** Reports whether the session in which the page was drawn still lasts. */
async function sessionLasts() {
  const before = session.get();
  if (!isOperator()) await api('get', '/api/v1/auth/me', {}).send();
  const now = await admin('GET /console/session').send();
  return now.signed_in && now.csrf_token === before?.csrf_token;
}

// "Back" can restore the page as it was, also after a sign-out. Always reloading it would lose a draft.
addEventListener('pagehide', ({ persisted }) => persisted && document.documentElement.style.setProperty('visibility', 'hidden'));
addEventListener('pageshow', async ({ persisted }) => {
  if (!persisted) return;
  if (await sessionLasts().catch(() => false)) document.documentElement.style.removeProperty('visibility');
  else location.reload();
});
// A link that is pasted into an open console does not load the page again.
addEventListener('hashchange', async () => (await redeemLink()) && reload());
addEventListener('hashchange', takeMailedLink);
takeMailedLink();
document.body.replaceChildren();
render(app({}), document.body);
