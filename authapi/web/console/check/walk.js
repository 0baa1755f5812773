// The first five minutes, in a browser. Each step builds on those before it.

import assert from 'node:assert/strict';
import { readFileSync, readdirSync, statSync } from 'node:fs';
import { patience, startBalancer, startCluster, until } from './cluster.js';
import { walkSecondFactor } from './factor.js';
import { walkFirstKey } from './firstkey.js';
import { startInbox, walkMail } from './mail.js';
import { walkLongPreview } from './preview.js';
import { supportSteps } from './support.js';
import { makeSite } from './site.js';
import { walkFailingUpstream } from './upstream.js';
import { Visitor, launch } from './visitor.js';

const markup = `<marquee>"it's" & $HOME</marquee>`;
const password = 'seven lamps by the tide';
const browser = await launch();
let cluster = await startCluster(3);
const visitors = [];
let ada, grace, operator, site, key, refusedID;

async function open(url) {
  visitors.push(await Visitor.open(browser, url));
  return visitors.at(-1);
}

async function use(secret, node = 0) {
  const answer = await fetch(`${cluster.users[node]}/api/v1/triggers`, { headers: { 'X-API-Key': secret } });
  await answer.arrayBuffer();
  return answer;
}

const answers = (secret, status) => until(`a ${status}`, async () => (await use(secret)).status === status);

async function takeSecret(visitor, name = 'Key') {
  const secret = await visitor.copy(name);
  await visitor.press('Done');
  assert(!(await visitor.page.content()).includes(secret), 'the secret is still in the page');
  return secret;
}

/** A service's own limit runs out, and the operator finds it by the service's key for it. */
async function refusedCheck() {
  const { key: secret } = JSON.parse(await cluster.shell('sluice key create service --scope limits:check --output json'));
  const body = JSON.stringify({ key: 'cart:7', limit: 2, window_seconds: 86400 });
  const call = { method: 'POST', headers: { 'X-API-Key': secret, 'Content-Type': 'application/json' }, body };
  await until('a refused check', async () => (await (await fetch(`${cluster.users[1]}/api/v1/limits/check`, call)).json()).allowed === false);
  await operator.ask('cart:7');
  await operator.row('Refusals', 'node2', 'stopped by the limit “check”').waitFor();
  await operator.figure('Limit', '2');
  await operator.inspect('why-check');
}

async function post(node, path, body, credential) {
  const headers = { 'Content-Type': 'application/json', ...(credential && { Authorization: `Bearer ${credential}` }) };
  return (await fetch(`${cluster.users[node]}/api/v1/${path}`, { method: 'POST', headers, body: JSON.stringify(body) })).json();
}

/** Lets node1 draw an allowance of 11 from a quota of 1,000. Returns a function that checks a cost against that quota. */
async function quotaWithAllowance() {
  const { organization, token } = await post(0, 'auth/register', { username: 'seller', email: 'seller@example.com', password });
  const made = await post(0, 'api-keys', { name: 'checks', organization_id: organization.id, scopes: ['limits:check'] }, token);
  const check = async (node, cost) => (await post(node, 'limits/check', { key: 'cart:9', limit: 1000, window: 'year', cost }, made.key)).allowed;
  await until('a first check', () => check(0, 1));
  return check;
}

/** node1 is dead, and the other nodes spend all of the quota but its allowance. */
async function lastUnitsOnDeadNode(visitor, check) {
  await until('the rest of the quota', () => check(1, 989));
  await until('a refused check', async () => (await check(1, 1)) === false);
  await visitor.ask('cart:9');
  await visitor.see(/Refused because there is no response from node1\. Up to 1[01] of the 1,000 units/);
  await visitor.figure('Has room', 'unknown');
  await visitor.row('Allowances of check', 'node1', 'no response').waitFor();
  await visitor.see('in doubt: node1 does not answer');
  await visitor.inspect('why-quota');
}

async function exported(visitor) {
  const [file] = await Promise.all([visitor.page.waitForEvent('download'), visitor.press('Export')]);
  return readFileSync(await file.path(), 'utf8').trim().split('\n').map((line) => JSON.parse(line).event);
}

const steps = {
  async 'all files together are at most 140 KB'() {
    let size = 0;
    const read = (name) => readFileSync(`../static/${name}`, 'utf8');
    for (const file of readdirSync('../static', { recursive: true }).filter((name) => statSync(`../static/${name}`).isFile() && name !== 'recovery.js')) {
      const answer = await fetch(`${cluster.operators[0]}/console/${file}`, { headers: { 'Accept-Encoding': 'gzip' } });
      if (file === 'index.html') assert((await answer.text()).includes(read('recovery.js')), 'the page has another recovery.js');
      else assert.equal(await answer.text(), read(file), `the program has another ${file}`);
      size += parseInt(answer.headers.get('Content-Length'));
    }
    console.log(`     ${size} bytes, as they are sent`);
    assert(size <= 140_000);
  },

  async 'an operator opens the link, and finds an empty cluster'() {
    operator = await open(cluster.link);
    await operator.health('Healthy');
    assert.doesNotMatch(operator.page.url(), /link=/);
    await operator.inspect('overview-empty');
    for (const [page, text] of [['Keys', 'No keys yet'], ['Organizations', 'org_00000000000000000000000000'], ['Owners', 'No owners yet'], ['Users', 'No users yet']]) {
      await operator.visit(page);
      await operator.see(text);
    }
    await operator.visit('Nodes');
    await operator.figure('May fail', '1 voter');
    await operator.see('sluice cluster add');
  },

  'an operator makes the first key of a new node, and edits it': () => walkFirstKey(browser),

  async 'a user signs up'() {
    ada = await open(`${cluster.users[1]}/console/`);
    await ada.press('Create an account');
    await ada.fill({ 'User name': 'ada', 'E-mail': 'ada@example.com', Password: 'short' });
    await ada.send('Sign up');
    await ada.page.getByRole('alert').getByText('password').first().waitFor();
    await ada.inspect('sign-up');
    await ada.fill({ Password: password });
    await ada.send('Sign up');
    await ada.see('There are no keys yet');
    await ada.inspect('user-overview-empty');
    assert.equal(await ada.control('Nodes').count(), 0);
  },

  async 'makes a key, whose curl line works'() {
    await cluster.shell('sluice org set-seller ada --yes'); // only a seller's keys name owners
    await ada.visit('Keys');
    await ada.see('No keys yet');
    await ada.begin('New key', { Name: markup, Owner: 'cus_1', Scopes: 'triggers:read', 'Own limit': '12', Per: 'hour' });
    await ada.front.locator('summary').press('Enter');
    await ada.fill({ Metadata: `note=${markup}` });
    await ada.inspect('key-new');
    await ada.send('Create key');
    const curl = await ada.copy('Try it');
    assert.match(await cluster.shell(curl), /^HTTP\/1.1 200/);
    await ada.inspect('key-secret');
    key = await takeSecret(ada);
    await ada.row('Keys', markup, '12 per hour').waitFor();
    await ada.inspect('keys');
  },

  async 'runs into its limit, and finds out why'() {
    await ada.ask(key);
    await ada.figure('Limit', '12');
    await until('the end of the limit', async () => {
      for (const node of [0, 1, 2]) await use(key, node);
      return ada.page.getByText(/is used up. The next request passes in \d+/).isVisible();
    });
    refusedID = await until('a 429', () => use(key, 2).then((answer) => answer.status === 429 && answer.headers.get('X-Request-Id')));
    await ada.figure('Remaining', '0');
    await ada.row('Refusals', refusedID, '429').waitFor();
    assert.doesNotMatch(await ada.front.innerText(), /node\d|Its share/);
    const when = ada.row('Refusals', refusedID).locator('time');
    assert((await when.textContent()).endsWith(new Date(await when.getAttribute('datetime')).toLocaleTimeString('en-GB', { timeZone: 'Asia/Kolkata' })));
    await ada.inspect('why');
    assert.match(ada.page.url(), /subject=key_/);
    await ada.page.reload();
    await ada.see(markup);
  },

  async 'a pasted secret is never sent'() {
    const imported = 'A-key-from-another-system';
    await ada.ask(imported);
    await ada.see('It was not sent');
    await ada.press('My own limits');
    await ada.see('Limit “user”');
    await ada.visit('Keys');
    await ada.fill({ Search: key });
    await ada.press('Filter');
    await ada.see('That looks like a secret');
    await ada.ask(`X-API-Key: ${key.slice(0, -1)}`);
    await ada.see('No key that you may see');
    assert.deepEqual([...ada.sent, ada.page.url()].filter((text) => text.includes(key.slice(12, 30)) || text.includes(imported)), []);
  },

  async 'the operator finds it by owner, address and request id, and resets the limit'() {
    await operator.visit('Nodes');
    await operator.figure('Units beyond limits', '0');
    await operator.visit('Overview');
    await operator.page.locator('.legend').getByText('api_key').waitFor();
    for (const range of ['Week', 'Hour']) {
      await operator.press(range);
      await operator.page.locator('[aria-current]', { hasText: range }).waitFor();
      await operator.page.locator('.legend').getByText('api_key').waitFor();
    }
    await operator.inspect('overview');
    await operator.ask('ada');
    await operator.see('Limit “user”');
    for (const text of ['cus_1', '127.0.0.1', refusedID]) {
      await operator.ask(text);
      await operator.row('Refusals', refusedID, 'node3').waitFor();
    }
    await operator.row('Shares of api_key', 'node3').getByRole('img').waitFor();
    await operator.change('Reset: api_key');
    await operator.page.getByText('“api_key” is used up').waitFor({ state: 'detached' });
    await answers(key, 200);
  },

  async 'the user sees its use, edits, rotates, disables and revokes it'() {
    await ada.visit('Keys');
    await ada.press(markup);
    for (const span of ['Months', 'Days', 'Hours']) {
      await ada.press(span);
      await ada.see(new RegExp(`last \\d+ ${span}`, 'i'));
      await ada.page.locator('.legend', { hasText: /Admitted[1-9]\d*Refused[1-9]/ }).waitFor();
    }
    await ada.inspect('key');
    await ada.change('Edit', { 'Own limit': '5000', Per: 'minute' }, 'Save');
    await ada.see('Only an operator can raise it');
    await ada.inspect('key-capped');
    await ada.press('Done');
    await ada.see(/5,000 per minute, capped at [\d,]+ per minute by default/);
    await ada.visit('Keys');
    await ada.row('Keys', markup, 'capped at').waitFor();
    await ada.inspect('keys-capped');
    await operator.visit('Keys');
    await operator.press(markup);
    await operator.begin('Set limit', { 'Own limit': '6000' });
    await operator.inspect('key-set-limit');
    await operator.send('Set limit');
    await operator.see('The limit is now 6,000 per minute.');
    await ada.press(markup);
    await ada.change('Edit', { 'Own limit': '90', Per: 'minute' }, 'Save');
    await ada.see('90 per minute');
    await ada.see(`note=${markup}`);
    await ada.change('Rotate');
    const next = await takeSecret(ada);
    await answers(next, 200);
    await answers(key, 200);
    await refusedCheck();
    for (const [action, status] of [['Disable', 401], ['Enable', 200], ['Revoke', 401]]) {
      await ada.change(action);
      await answers(next, status);
    }
    await ada.see('No keys yet');
  },

  async 'the audit log has it'() {
    for (const visitor of [ada, operator]) {
      await visitor.visit('Audit');
      await visitor.fill({ Event: 'api_key.*' });
      await visitor.press('Filter');
      await visitor.page.waitForURL(/event=api_key/);
      await visitor.page.reload();
      await visitor.row('Events', 'api_key.created', markup, 'ada').waitFor();
      const events = await exported(visitor);
      assert.deepEqual([events[0], events.at(-1)], ['api_key.revoked', 'api_key.created']);
    }
    await operator.inspect('audit');
    await cluster.shell('sluice org set-seller ada --off --yes'); // the later steps rely on there being one seller
  },

  async 'a session is renewed without a word'() {
    const context = ada.page.context();
    const access = (await context.cookies()).find((cookie) => cookie.value.startsWith('eyJ'));
    await context.clearCookies({ name: access.name });
    await ada.visit('Organizations');
    await ada.row('Organizations', 'personal').waitFor();
    assert(ada.sent.some((text) => text.includes('/auth/refresh')));
  },

  async 'the user changes her password'() {
    const next = 'nine boats under the moon';
    await ada.visit('Account');
    await ada.fill({ 'Current password': 'a typing mistake', 'New password': next });
    await ada.send('Change password');
    await ada.see('password is wrong');
    await ada.inspect('account');
    await ada.fill({ 'Current password': password });
    await ada.send('Change password');
    await ada.see('Your password is changed');
    assert((await post(1, 'auth/login', { username: 'ada', password: next })).token, 'the new password does not work');
    await ada.visit('Organizations');
  },

  async 'a viewer joins, and sees only what viewers may do'() {
    await operator.visit('Users');
    await operator.change('New user', { 'User name': 'bob', 'E-mail': 'bob@example.com' }, 'Create');
    const once = await takeSecret(operator, 'One-time password');
    await operator.inspect('users');
    await ada.change('New organization', { Name: markup }, 'Create');
    await ada.press(markup);
    await ada.change('Add member', { 'User name or e-mail': 'bob', Role: 'viewer' }, 'Add');
    await ada.row('Invitations', 'bob', 'viewer').waitFor();
    await ada.inspect('organization');

    const bob = await open(`${cluster.users[1]}/console/#/organizations`);
    await bob.fill({ 'User name or e-mail': 'bob', Password: once });
    await bob.send('Sign in');
    await bob.see('Choose a new one');
    assert.doesNotMatch(await bob.front.innerText(), /new_password/);
    await bob.fill({ 'New password': password });
    await bob.send('Sign in');
    await bob.change(`Accept: ${markup}`, {}, 'Accept');
    await bob.page.goto(ada.page.url());
    await bob.control('Leave: bob').waitFor();
    assert.equal(await bob.control(/^(Keys|Audit|Add member|Rename|Delete|Remove|Change role)/).count(), 0);
    await operator.press('bob');
    await operator.row('Organizations', markup).waitFor();
    await operator.inspect('user');
    await operator.change('Disable');
    await until('the end of the session', async () => {
      await bob.page.reload();
      return (await bob.page.locator('h1').textContent()) === 'Sign in';
    });
    await bob.page.close();
    await ada.send('Sign out');
    await ada.control('Sign in').waitFor();
    await ada.page.close();
  },

  async 'the command that a dialog shows does the same'() {
    await operator.press(markup);
    await operator.row('Members', 'ada').waitFor();
    await operator.page.getByRole('main').getByRole('link', { name: 'Keys' }).press('Enter');
    await operator.begin('New key', { Name: markup, 'Own limit': '7', Per: 'calendar month' });
    const command = await operator.copy('The same in a shell');
    await cluster.shell(command);
    await operator.send('Create key');
    await takeSecret(operator);
    const rows = operator.page.locator('tbody tr', { hasText: markup }).filter({ hasText: '7 per calendar month' });
    await rows.nth(1).waitFor();
  },

  async 'settings are checked, applied and rolled back'() {
    const edit = (limit) => operator.fill({ 'Limits, plans, policies and routes, as TOML': `[limits.anonymous]\nlimit = ${limit}\n` });
    const inForce = (limit) => until(`a limit of ${limit}`, async () =>
      (await fetch(`${cluster.users[2]}/api/v1/auth/verify`, { method: 'HEAD' })).headers.get('X-RateLimit-Limit') === limit);
    await operator.visit('Settings');
    const shown = await operator.page.getByLabel('Limits, plans, policies and routes, as TOML').inputValue();
    assert.match(shown, /\[limits\.anonymous\]\nlimit = 1000\n.*\[\[routes\]\]/s);
    await operator.send('Check');
    await operator.see('No value changes');
    await operator.inspect('settings-in-force');
    await operator.send('Show all effects');
    await operator.see('for visitors: 1,000 requests a minute');
    await operator.inspect('settings-effects');
    await edit(-20);
    await operator.send('Check');
    await operator.see('Line 2');
    await edit(20);
    await operator.send('Check');
    await operator.row('Changes', 'limits.anonymous.limit', '1000', '20').waitFor();
    await operator.see(/^tighter: /);
    await operator.see(/^20 requests a minute/);
    await operator.inspect('settings');
    await operator.change('Apply');
    await inForce('20');
    await operator.change('Roll back: version 0');
    await inForce('1000');
    await operator.row('Versions', 'restores 0', 'in force').waitFor();
    await walkLongPreview(operator);
  },

  'the overview names a failing upstream, and counts the refusals': () => walkFailingUpstream(cluster, operator),

  ...supportSteps(() => ({ cluster, operator, open })),

  async 'a node dies and comes back'() {
    const reader = await open(`${await startBalancer(cluster.operators)}/console/#/nodes`);
    await reader.fill({ 'Operator’s token': cluster.readToken });
    await reader.send('Sign in');
    await reader.row('Nodes', 'node1', 'up').waitFor();
    assert.equal(await reader.control(/^(Remove|Demote)/).count(), 0);
    await reader.figure('Units beyond limits', '0');
    await operator.visit('Overview');
    await operator.health('3 of 3');
    const plots = () => operator.page.locator('.live').evaluate((e) => e.offsetHeight);
    const before = await plots();

    const check = await quotaWithAllowance();
    cluster.kill(1);
    await reader.row('Nodes', 'node1', 'down').waitFor();
    await lastUnitsOnDeadNode(reader, check);
    await reader.visit('Requests');
    await reader.see('No response from node1. The requests there are missing.');
    await reader.page.close();
    await operator.see('No response since');
    await operator.row('Nodes', 'node3').waitFor();
    await operator.inspect('overview-lost');
    await operator.press('node2');
    await operator.health('2 of 3');
    await operator.see('start it again');

    cluster.kill(3);
    await operator.health('No majority');
    await operator.see('sluice cluster recover');
    assert.deepEqual(await plots(), before, 'the plots have changed their size');
    await operator.inspect('overview-no-majority');
    cluster.restart(1);
    cluster.restart(3);
    await operator.health('Healthy');
  },

  async 'a node is demoted, promoted and removed by typing its name'() {
    await operator.visit('Nodes');
    await operator.row('Nodes', 'node3', 'iB').waitFor();
    await operator.inspect('nodes');
    const node = operator.row('Nodes', 'node3');
    for (const action of ['Demote', 'Promote', 'Remove']) {
      await operator.begin(`${action}: node3`, { 'If this puts the majority at risk': 'force it', 'Type “node3” to confirm': 'node1' });
      assert(await operator.control(action).isDisabled());
      await operator.fill({ 'Type “node3” to confirm': 'node3' });
      await operator.send(action);
    }
    await node.waitFor({ state: 'detached' });
  },

  async 'over HTTPS on a host of its own, a user comes in through a provider'() {
    await operator.page.close();
    await cluster.stop();
    cluster = await startCluster(1);
    site = await makeSite(cluster);
    grace = await open(`${site.users}/console/?state=planted&code=planted`);
    await grace.see('not started in this tab');
    await grace.page.goto(`${site.users}/#/keys`);
    await grace.press('Continue with GitHub');
    await grace.press('Deny');
    await grace.see('denied at the provider');
    await grace.inspect('sign-in-provider');
    await grace.press('Continue with GitHub');
    await grace.press('Allow');
    await grace.see('No keys yet');
    assert.equal(grace.page.url(), `${site.users}/console/#/keys`);
    await grace.change('New key', { Name: 'first' }, 'Create key');
    assert((await grace.copy('Try it')).includes(site.api));
  },

  async 'an application behind the gateway can neither see nor use the sessions'() {
    const { page } = grace;
    await page.goto(`${site.operators}/console/#/nodes`);
    await grace.fill({ 'Operator’s token': cluster.readToken });
    await grace.send('Sign in');
    await grace.row('Nodes', 'node1', 'admin:').waitFor();
    const cookies = (await page.context().cookies()).filter(({ name }) => name.includes('sluice-console'));
    assert.deepEqual(cookies.map((c) => [c.name.startsWith('__'), c.secure, c.sameSite, c.httpOnly || c.name.endsWith('-csrf')]), Array(4).fill([true, true, 'Strict', true]));

    // The application's page leads the browser to each address. It is of the same site, so the cookies go along.
    for (const [url, status] of [[`${site.operators}/v1/cluster`, 403], [`${site.users}/api/v1/auth/me`, 401], [`${site.api}/console/`, 404], [`${site.users}/app`, 404]]) {
      const app = await page.context().newPage();
      app.setDefaultTimeout(patience);
      await app.goto(`${site.api}/app`);
      assert.equal(await app.locator('p').textContent(), 'Cookies: none');
      await app.evaluate((href) => document.body.append(Object.assign(document.createElement('a'), { href, textContent: 'Go' })), url);
      const [answer] = await Promise.all([app.waitForResponse(url), app.getByRole('link').press('Enter')]);
      assert.equal(answer.status(), status, url);
      await app.close();
    }
  },

  async 'users enrol, sign in with a code, and sign out after their token has expired'() {
    await grace.page.close();
    await cluster.stop();
    cluster = await startCluster(1);
    site = await makeSite(cluster, { SLUICE_AUTH__REQUIRE_SECOND_FACTOR: 'true', SLUICE_AUTH__TOKEN_TTL: '5s' });
    await walkSecondFactor(() => open(`${site.users}/console/`), password);
  },

  async 'users verify, invite, reset and change their address by mail'() {
    await Promise.all(visitors.map((visitor) => visitor.page.close()));
    await cluster.stop();
    const inbox = await startInbox();
    cluster = await startCluster(1, inbox.variables);
    await walkMail(open, cluster, inbox, password);
  },
};

try {
  for (const [name, step] of Object.entries(steps)) {
    const begun = Date.now();
    await step();
    assert.deepEqual(visitors.flatMap((visitor) => visitor.faults), []);
    console.log(`ok   ${name} (${Math.round((Date.now() - begun) / 1000)} s)`);
  }
} catch (error) {
  process.exitCode = 1;
  console.error('FAIL', error);
  for (const { page, faults } of visitors.filter((visitor) => !visitor.page.isClosed())) {
    console.error(`\n--- ${page.url()}\n${await page.locator('body').innerText()}`, faults);
  }
} finally {
  await browser.close();
  await cluster.stop();
}
