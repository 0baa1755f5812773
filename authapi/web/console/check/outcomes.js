// Outcomes, orders and sessions come from the node, and the console does not guess them.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { startCluster } from './cluster.js';
import { password, signInAsSupport } from './support.js';
import { Visitor, launch } from './visitor.js';

const organization_id = 'org_00000000000000000000000000';
const application = createServer((_, response) => response.writeHead(500).end());
await once(application.listen(0, '127.0.0.1').unref(), 'listening');
const settings = `
routes = [{ name = "shop", path = "/shop", upstream = "http://127.0.0.1:${application.address().port}", rules = [{ methods = ["GET"] }] }]
limits.policies = [
  { name = "lookups", by = ["owner"], window = "year", limit = 30 },
  { name = "renders", by = ["owner"], algorithm = "balance" },
]`;

const browser = await launch();
const cluster = await startCluster(1, { SLUICE_CONSOLE__HOST: '127.0.0.1' });
const operator = await Visitor.open(browser, cluster.link);
const support = await Visitor.open(browser, 'about:blank');
let key;

/** @param {Visitor} visitor @param {string} address */
const goTo = (visitor, address) => visitor.page.goto(new URL(`#/${address}`, visitor.page.url()).href);

/** Signs in with the cookies of support's browser, as the form in a second tab does. @param {string} username */
async function signInBeside(username) {
  const options = { headers: { 'X-Session-Mode': 'console' }, data: { username, password } };
  const answer = await support.page.context().request.post(`${cluster.users[0]}/api/v1/auth/login`, options);
  assert.equal(answer.status(), 200, await answer.text());
}

const steps = {
  async 'a seller has a customer'() {
    writeFileSync(join(cluster.dir, 'settings.toml'), settings);
    await cluster.shell('sluice settings apply settings.toml --yes --prune');
    key = JSON.parse(await cluster.shell('sluice key create Production --organization default --owner cus_1 --output json'));
    await cluster.shell('sluice balance create default renders --owner cus_1');
    await signInAsSupport(support, cluster);
    await support.control('Sign out').waitFor();
  },

  async 'a repeated reference is not announced as new credits'() {
    for (const [reference, visitor] of Object.entries({ goodwill: support, apology: operator })) {
      await goTo(visitor, `owners/cus_1?org=${organization_id}`);
      await visitor.change('Add credits: renders', { Amount: '1000', Reference: reference });
      await visitor.see(`“${reference}” added 1,000 credits`);
      await visitor.change('Add credits: renders', { Amount: '1000', Reference: reference });
      await visitor.see(`“${reference}” already added 1,000 credits`);
      await visitor.inspect('already-added');
      await visitor.press('Done');
    }
    await operator.figure('Granted', '2,000');
  },

  async 'an unused quota is an empty bar'() {
    const row = support.row('Quotas', 'lookups', '0 of 30');
    await row.getByRole('img', { name: '0 used, 30 remaining' }).waitFor();
    assert.equal(await row.locator('.used').count(), 0);
  },

  async 'a dialog shows the node’s warning'() {
    await goTo(operator, `keys/${key.id}`);
    await operator.change('Edit', { Scopes: '*' }, 'Save');
    await operator.see('Warning:');
    await operator.press('Done');
  },

  async 'a revocation names the other keys that stop, although it leaves the page'() {
    const headers = { 'X-API-Key': key.key, 'Content-Type': 'application/json' };
    const child = await fetch(`${cluster.users[0]}/api/v1/api-keys`, { method: 'POST', headers, body: JSON.stringify({ name: 'Child', scopes: [] }) });
    assert.equal(child.status, 201, await child.text());
    await operator.change('Revoke');
    await operator.page.getByRole('heading', { name: 'Keys', exact: true, includeHidden: true }).waitFor();
    await operator.see('Child');
    await operator.press('Done');
  },

  async 'support finds the error of the application'() {
    const { key: secret } = JSON.parse(await cluster.shell('sluice key create Shop --organization default --owner cus_1 --output json'));
    const answer = await fetch(`${cluster.users[0].replace('127.0.0.1', 'localhost')}/shop`, { headers: { 'X-API-Key': secret } });
    assert.equal(answer.status, 500, await answer.text());
    await support.ask(answer.headers.get('X-Request-Id'));
    await support.page.locator('.verdict strong', { hasText: 'The request was admitted, and the upstream returned 500.' }).waitFor();
    await support.inspect('why-for-support');
  },

  async 'Escape does not close a new secret'() {
    const { id } = JSON.parse(await cluster.shell('sluice key create Rotated --organization default --owner cus_1 --output json'));
    await goTo(operator, `keys/${id}`);
    await operator.change('Rotate');
    await operator.control('Done').waitFor();
    // No script may run in between. Playwright runs it as a user's gesture, after which the page may refuse Escape once more.
    for (let i = 0; i < 3; i++) await operator.page.keyboard.press('Escape', { delay: 100 });
    await operator.drawn();
    assert.match(await operator.page.locator('dialog[open]').innerText(), /sk_live_\w{30}/);
    await operator.press('Done');
  },

  async 'the audit log of an owner has its keys and credits, and takes the name of an actor'() {
    for (const visitor of [support, operator]) {
      await goTo(visitor, `owners/cus_1?org=${organization_id}`);
      await visitor.page.getByRole('main').getByRole('link', { name: 'Audit' }).press('Enter');
      for (const event of ['api_key.rotated', 'balance.granted']) await visitor.row('Events', event).waitFor();
      await visitor.fill({ Actor: 'sam' });
      await visitor.press('Filter');
      await visitor.row('Events', 'api_key.rotated').waitFor({ state: 'detached' });
      await visitor.row('Events', 'balance.granted', 'goodwill').waitFor();
    }
  },

  async 'a long list is sorted only when all of it is loaded'() {
    const lines = Array.from({ length: 1100 }, (_, i) => ({ type: 'api_key', organization_id, name: `Old ${i}`, key: `an-imported-key-of-the-test-${i}`, scopes: [] }));
    writeFileSync(join(cluster.dir, 'keys.ndjson'), lines.map((line) => `${JSON.stringify(line)}\n`).join(''));
    await cluster.shell('sluice import keys.ndjson');
    await cluster.shell('sluice key create Zenith --organization default');
    for (const visitor of [support, operator]) {
      await goTo(visitor, `keys?org=${organization_id}&sort=name`);
      await visitor.see('it is in the node’s order: the oldest first');
      assert.equal(await visitor.control('Newest').count(), 0);
      await visitor.inspect('keys-unsorted');
      await visitor.press('Load all and sort');
      await visitor.press('Newest');
      await visitor.row('Keys').filter({ hasText: 'Zenith' }).waitFor();
    }
  },

  async 'a tab acts in the organization that it shows, wherever another tab has moved the session'() {
    const other = JSON.parse(await cluster.shell('sluice org create Elsewhere --output json')).id;
    await cluster.shell('sluice member add Elsewhere sam --role admin');
    await goTo(support, `keys?org=${organization_id}`);
    await support.begin('New key', { Name: 'Made in the first tab' });
    const second = await support.page.context().newPage();
    await second.goto(new URL(`#/keys?org=${other}`, support.page.url()).href);
    const status = await second.evaluate(async (id) => {
      const headers = { 'X-Session-Mode': 'console', 'Content-Type': 'application/json' };
      const { csrf_token: csrf } = await (await fetch('/console/session', { headers })).json();
      const body = JSON.stringify({ organization_id: id });
      return (await fetch('/api/v1/auth/refresh', { method: 'POST', headers: { ...headers, 'X-CSRF-Token': csrf }, body })).status;
    }, other);
    assert.equal(status, 200);
    await second.close();
    await support.send('Create key');
    const headers = { 'X-API-Key': await support.copy('Key') };
    await support.press('Done');
    const { auth } = await (await fetch(`${cluster.users[0]}/api/v1/auth/me`, { headers })).json();
    assert.equal(auth.organization_id, organization_id);
  },

  async 'a new owner gets no warning that it is new, but the id of an organization does'() {
    await goTo(operator, `owners?org=${organization_id}`);
    await operator.change('New owner', { Id: 'cus_2' }, 'Create');
    assert.equal(await operator.acknowledge(), '');
    await goTo(operator, `owners?org=${organization_id}`);
    await operator.change('New owner', { Id: organization_id }, 'Create');
    assert.match(await operator.acknowledge(), /this is the id of an organization/);
  },

  async 'a tab continues after a sign-in in another tab, but not as another user'() {
    await goTo(support, 'owners/cus_1');
    await support.begin('Rename', { Name: 'Acme' });
    await signInBeside('sam');
    await support.press('Rename');
    await support.see('The owner was renamed');

    const body = JSON.stringify({ username: 'tina', email: 'tina@example.com', password });
    await fetch(`${cluster.users[0]}/api/v1/auth/register`, { method: 'POST', headers: { 'Content-Type': 'application/json' }, body });
    await cluster.shell('sluice member add default tina --role admin');
    await support.begin('Rename', { Name: 'Renamed by mistake' });
    await signInBeside('tina');
    await support.press('Rename');
    await support.see('Another tab has signed in as tina');
    assert.doesNotMatch(await cluster.shell('sluice owner show default cus_1'), /by mistake/);
    await support.press('Cancel');
    await support.page.locator('.who', { hasText: 'tina' }).waitFor();

    await signInBeside('tina');
    await support.press('Sign out');
    await support.control('Sign in').waitFor();
  },
};

try {
  for (const [name, step] of Object.entries(steps)) {
    await step();
    console.log(`ok   ${name}`);
  }
  assert.deepEqual([...operator.faults, ...support.faults], []);
} catch (error) {
  process.exitCode = 1;
  console.error('FAIL', error);
  for (const { page, faults } of [operator, support]) console.error(`\n--- ${page.url()}\n${await page.locator('body').innerText()}`, faults);
} finally {
  await browser.close();
  await cluster.stop();
}
