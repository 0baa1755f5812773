// A colleague leaves who has made the backend's key, and the customers must not notice.

import assert from 'node:assert/strict';
import { setTimeout as pause } from 'node:timers/promises';
import { startCluster, until } from './cluster.js';
import { Visitor, launch } from './visitor.js';

const password = 'nine kites over the dunes';
const organization_id = 'org_00000000000000000000000000';
const browser = await launch();
const cluster = await startCluster(1, { SLUICE_LIMITS__API_KEY__LIMIT: '100000' });
const operator = await Visitor.open(browser, cluster.link);
let colleague, backend, customers, personal;

async function call(method, path, credential, body) {
  const headers = { 'Content-Type': 'application/json', ...(credential && { Authorization: `Bearer ${credential}` }) };
  const answer = await fetch(`${cluster.users[0]}/api/v1/${path}`, { method, headers, body: JSON.stringify(body) });
  return { ...JSON.parse((await answer.text()) || '{}'), status: answer.status };
}

async function create(path, credential, body) {
  const made = await call('POST', path, credential, body);
  assert.equal(made.status, 201, JSON.stringify(made));
  return made;
}

const keyOf = (owner) => create('api-keys', backend.key, { name: `Key of ${owner}`, organization_id, owner, scopes: ['events:read'] });
const statusOf = async (secret) => (await call('GET', 'auth/verify?anonymous=deny', secret)).status;

/** Checks the seller's keys, and that the colleague's own access has ended. */
async function expectKeys(status) {
  for (const { key, name } of [backend, ...customers]) assert.equal(await statusOf(key), status, name);
  assert.equal(await statusOf(personal.key), 401, 'the personal key');
  assert.equal(await statusOf(colleague.token), 401, 'the session');
}

/** Sends the customers' requests until `act` has ended, and requires that all of them pass. */
async function whileCustomersCall(act) {
  const statuses = new Set();
  let busy = true;
  const traffic = async () => {
    for (; busy; await pause(100)) {
      for (const { key } of customers) statuses.add(await statusOf(key));
    }
  };
  await Promise.all([traffic(), act().finally(() => (busy = false))]);
  assert.deepEqual([...statuses], [200]);
}

const goTo = (address) => operator.page.goto(new URL(`#/${address}`, operator.page.url()).href);

/** Signs the operator in again after a restore, and opens the colleague's page. */
async function openColleague() {
  await operator.page.goto('about:blank');
  await operator.page.goto(/http\S+#link=\S+/.exec(await cluster.shell('sluice console'))[0]);
  await operator.visit('Users');
  await operator.press('carl');
}

/** Checks the keys after a restart, and after a restore that undoes a change with the opposite effect. */
async function expectToLast(status, opposite) {
  const ready = () => fetch(`${cluster.users[0]}/readyz`);
  cluster.kill(1);
  await until('the end of the node', () => ready().then(() => false, () => true));
  cluster.restart(1);
  await until('the restarted node', async () => (await ready()).ok);
  await expectKeys(status);

  await cluster.shell(`sluice backup make ${status}.backup`);
  await cluster.shell(opposite);
  assert.notEqual(await statusOf(backend.key), status);
  const { cluster_id } = JSON.parse(await cluster.shell('sluice cluster status --output json || true'));
  await cluster.shell(`sluice restore ${status}.backup --force --yes-replace ${cluster_id}`);
  await until('the restored node', async () => (await statusOf(backend.key)) === status);
  await expectKeys(status);
}

const steps = {
  async 'a colleague makes the backend’s key, and the backend makes the customers’ keys'() {
    colleague = await create('auth/register', '', { username: 'carl', email: 'carl@example.com', password });
    await cluster.shell('sluice member add default carl --role admin');
    personal = await create('api-keys', colleague.token, { name: 'Personal', organization_id: colleague.organization.id, scopes: ['events:read'] });
    backend = await create('api-keys', colleague.token, { name: 'Backend', organization_id, scopes: ['api-keys:manage', 'events:read'] });
    customers = await Promise.all(['acme', 'globex', 'initech'].map(keyOf));
  },

  async 'the operator lets the colleague go, and no customer’s request fails'() {
    await whileCustomersCall(async () => {
      await operator.visit('Users');
      await operator.press('carl');
      await operator.figure('Keys in sellers', '4, working');
      await operator.begin('Disable');
      await operator.see('including customers’ keys: 4.');
      assert.equal(await operator.front.locator('form').evaluate((form) => form.checkValidity()), false, 'the operator must choose');
      await operator.fill({ 'What has happened': 'left' });
      assert.match(await operator.copy('The same in a shell'), /--keep-seller-keys/);
      await operator.inspect('user-leaves');
      await operator.send('Disable');
      await operator.see('rotate them');
      await operator.row('Keys that still work', 'Backend', backend.id).waitFor();
      assert.equal(await operator.row('Keys that still work', 'acme').count(), 0);
      await operator.inspect('user-has-left');
      await operator.press('Done');

      await goTo(`organizations/${organization_id}`);
      await operator.change('Remove: carl');
      assert.doesNotMatch(await cluster.shell('sluice member list default'), /carl/);
      await operator.page.reload(); // the node's warnings may keep the dialog open
    });
    await expectKeys(200);
    customers.push(await keyOf('hooli'));
  },

  'the keys work after a restart and a restore': () => expectToLast(200, 'sluice user disable carl --yes'),

  async '“was stolen” stops all those keys, and their pages say why'() {
    await openColleague();
    await operator.begin('Was stolen');
    await operator.see('(5) stop working');
    await operator.send('Stop the keys');
    await expectKeys(401);
    await operator.see('stop working too: 5');
    await operator.press('Done');
    await operator.figure('Keys in sellers', '5, stopped');

    await goTo(`keys/${customers[0].id}`);
    await operator.figure('Disabled by', 'carl');
    await operator.ask(customers[0].id);
    await operator.see(`descends from the disabled user ${colleague.user.id}`);
  },

  'the keys stay stopped after a restart and a restore': () => expectToLast(401, 'sluice user disable carl --keep-seller-keys --yes'),

  async 'a new password names the keys that still work'() {
    await cluster.shell('sluice user enable carl');
    await openColleague();
    await operator.change('Reset password');
    await operator.row('Keys that still work', 'Backend').waitFor();
    await operator.row('Keys that still work', 'Personal').waitFor();
    await operator.press('Done');
  },

  async 'the operator suspends a customer who signed up, and enables the customer again'() {
    const customer = await create('auth/register', '', { username: 'dora', email: 'dora@example.com', password });
    const { key } = await create('api-keys', customer.token, { name: 'Shop', organization_id: customer.organization.id });
    await goTo(`organizations/${customer.organization.id}`);
    await operator.begin('Disable');
    await operator.see('its keys (1)');
    assert.match(await operator.copy('The same in a shell'), /sluice org disable org_/);
    await operator.inspect('organization-disable');
    await operator.send('Disable');
    await operator.see('a member can get in again');
    await operator.press('Done');
    const status = async () => (await call('GET', 'auth/me', key)).status; // without a plan, she passes no check
    assert.equal(await status(), 403);

    const dora = await Visitor.open(browser, `${cluster.users[0]}/console/`);
    await dora.fill({ 'User name or e-mail': 'dora', Password: password });
    await dora.send('Sign in');
    await dora.see('This organization is suspended');
    await dora.inspect('organization-suspended');
    await cluster.shell('sluice member add default dora --role admin');
    await dora.page.reload();
    await dora.visit('Keys');
    await dora.see('Backend');
    assert.deepEqual(dora.faults, []);

    await operator.change('Enable');
    assert.equal(await status(), 200);
  },
};

try {
  for (const [name, step] of Object.entries(steps)) {
    await step();
    console.log(`ok   ${name}`);
  }
  assert.deepEqual(operator.faults, []);
} catch (error) {
  process.exitCode = 1;
  console.error('FAIL', error, `\n--- ${operator.page.url()}\n${await operator.page.locator('body').innerText()}`, operator.faults);
} finally {
  await browser.close();
  await cluster.stop();
}
