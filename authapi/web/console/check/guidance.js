// The console says what is true, and leads on where a person could get stuck.

import assert from 'node:assert/strict';
import { startCluster } from './cluster.js';
import { startInbox } from './mail.js';
import { Visitor, launch } from './visitor.js';

const organization = 'org_00000000000000000000000000';
const editor = 'Limits, plans, policies and routes, as TOML';
const ada = { username: 'ada', email: 'ada@example.com', password: 'five gulls on the pier' };

const browser = await launch();
const inbox = await startInbox();
const cluster = await startCluster(3, inbox.variables);
const operator = await Visitor.open(browser, cluster.link.replace('127.0.0.1', 'localhost'));
const user = await Visitor.open(browser, 'about:blank');

/** Loads a page afresh. @param {Visitor} visitor @param {string} url */
async function load(visitor, url) {
  const { href } = new URL(url, visitor.page.url());
  await visitor.page.goto('about:blank');
  await visitor.page.goto(href);
}

/** Calls the API as an application does, with tokens. @param {string} path @param {object} body @param {string} [token] */
async function post(path, body, token) {
  const headers = { 'Content-Type': 'application/json', ...(token && { Authorization: `Bearer ${token}` }) };
  const response = await fetch(`${cluster.users[0]}/api/v1${path}`, { method: 'POST', headers, body: JSON.stringify(body) });
  assert(response.ok, await response.clone().text());
  return response.json();
}

const steps = {
  async 'the page behind a link confirms an address that an application has asked for'() {
    await post('/auth/register', ada);
    await load(user, await inbox.next(ada.email));
    await user.fill({ 'User name or e-mail': ada.username, Password: ada.password });
    await user.send('Sign in');
    await user.send('Confirm the address');
    await user.see('ada@example.com is your verified address');
    const { token } = await post('/auth/login', { username: ada.username, password: ada.password });
    await post('/auth/me/email', { email: 'ada@example.org', password: ada.password }, token);
    await load(user, await inbox.next('ada@example.org'));
    await user.send('Confirm the address');
    await user.see('ada@example.org is your verified address');
  },

  async 'the audit log of a user has what others did to the account'() {
    await cluster.shell('sluice user disable ada --yes');
    await load(operator, '#/users');
    await operator.row('Users', 'ada').getByRole('link').first().press('Enter');
    await operator.page.getByRole('main').getByRole('link', { name: 'Audit' }).press('Enter');
    await operator.row('Events', 'user.disabled').waitFor();
  },

  async 'the list of keys leads to the revoked ones'() {
    const { id } = JSON.parse(await cluster.shell('sluice key create Gone --organization default --output json'));
    await cluster.shell(`sluice key revoke ${id} --yes`);
    await load(operator, `#/keys?org=${organization}`);
    await operator.press('Find them in the audit log.');
    await operator.row('Events', 'api_key.revoked').waitFor();
  },

  async 'spaces are not the id of an owner'() {
    await load(operator, `#/owners?org=${organization}`);
    await operator.begin('New owner', { Id: '  ' });
    await operator.press('Create');
    await operator.front.getByLabel('Id', { exact: true }).and(operator.page.locator(':invalid:focus')).waitFor();
    assert.doesNotMatch(await operator.front.innerText(), /There is no/);
    await operator.press('Cancel');
  },

  async 'a draft is not called in force'() {
    await load(operator, '#/settings');
    await operator.see('These settings are in force.');
    await operator.fill({ [editor]: '# a draft' });
    await operator.see('This draft is not in force yet.');
  },

  async 'a mistake leads to its line'() {
    await operator.fill({ [editor]: '[limits.api_key]\nlimit = -5\n' });
    await operator.send('Check');
    await operator.press('Go to line 2');
    assert.equal(await operator.page.getByLabel(editor).evaluate((e) => e.value.slice(e.selectionStart, e.selectionEnd)), 'limit = -5');
  },

  async 'a lower limit of keys is not announced for users'() {
    await operator.fill({ [editor]: '[limits.api_key]\nlimit = 5\n' });
    await operator.send('Check');
    await operator.see(/^5 requests a minute for each key(?! or user)/);
    await operator.press('Discard');
  },

  async 'the overview claims nothing without figures'() {
    await operator.page.route('**/figures?*', (route) => route.fulfill({ status: 500, json: { code: 'internal_error' } }));
    await load(operator, '#/');
    await operator.see('No figures have come.');
    await operator.page.unrouteAll();
  },

  async 'the link to another node keeps the session'() {
    await load(operator, '#/');
    await operator.health('3 of 3');
    cluster.kill(1);
    await operator.see('No response since');
    await operator.press('node2');
    await operator.health('2 of 3');
  },

  async 'a degraded node shows its reason'() {
    await operator.visit('Nodes');
    await operator.row('Nodes', 'node2').getByRole('cell', { name: /^degraded\s*\S/ }).waitFor();
  },
};

try {
  await operator.control('Sign out').waitFor();
  for (const [name, step] of Object.entries(steps)) {
    await step();
    console.log(`ok   ${name}`);
  }
  assert.deepEqual([...operator.faults, ...user.faults], []);
} catch (error) {
  process.exitCode = 1;
  console.error('FAIL', error);
  for (const { page, faults } of [operator, user]) console.error(`\n--- ${page.url()}\n${await page.locator('body').innerText()}`, faults);
} finally {
  await browser.close();
  await cluster.stop();
}
