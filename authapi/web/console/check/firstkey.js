// An operator's first key, at a node that has nothing yet.

import assert from 'node:assert/strict';
import { startCluster } from './cluster.js';
import { Visitor } from './visitor.js';

/** The fields of a key that a dialog changes. */
async function fieldsOf(cluster, id) {
  const { name, owner, scopes, rate_limit, allowed_networks, metadata } = JSON.parse(await cluster.shell(`sluice key show ${id} --output json`));
  return { name, owner, scopes, rate_limit, allowed_networks, metadata };
}

async function create(cluster, operator) {
  await operator.visit('Keys');
  await operator.begin('New key', { Name: 'first', Owner: 'cus_1', 'Own limit': '5000', Per: 'calendar month' });
  await operator.front.locator('summary').press('Enter');
  await operator.fill({ 'Time zone': 'Europe/Berlin', 'First day': '15', 'Allowed networks': '127.0.0.1', Metadata: 'a=1', Note: 'for a trial' });
  await operator.inspect('key-first');
  const command = await operator.copy('The same in a shell');
  await operator.send('Create key');
  assert.match(await cluster.shell(await operator.copy('Try it')), /^HTTP\/1.1 200/);
  await operator.press('Done');
  await operator.row('Keys', 'first', 'default', '5,000 per calendar month').waitFor();
  await operator.press('first');
  await operator.control('Edit').waitFor();
  const id = /key_\w+/.exec(operator.page.url())[0];
  assert.deepEqual((await fieldsOf(cluster, id)).rate_limit, { limit: 5000, window: 'month', time_zone: 'Europe/Berlin', anchor_day: 15 });
  assert.match(await cluster.shell('sluice audit --event api_key.created'), /for a trial/);
  const twin = JSON.parse(await cluster.shell(`${command} --output json`)).id;
  assert.deepEqual(await fieldsOf(cluster, twin), await fieldsOf(cluster, id), command);
  return [id, twin];
}

/** The dialog changes one key, and the command that it shows changes the twin. */
async function edit(cluster, operator, [id, twin]) {
  await operator.begin('Edit', { Name: 'renamed', Owner: '', 'Own limit': '6000', Per: 'minute', Note: 'the trial is over' });
  assert(await operator.front.getByLabel('Time zone').isHidden(), 'a minute has no time zone');
  await operator.front.locator('summary').press('Enter');
  await operator.fill({ 'Allowed networks': '', Metadata: 'a=1\nb=2' });
  await operator.inspect('key-edit');
  const command = await operator.copy('The same in a shell');
  await operator.send('Save');
  assert.match(await operator.acknowledge(), /The key was saved\..*has lost its anchor day 15 and its time zone Europe\/Berlin/s);
  await operator.front.getByText('6,000 per minute', { exact: true }).waitFor();
  await operator.inspect('key-edited');
  assert.match(await cluster.shell('sluice audit --event api_key.updated'), /the trial is over/);
  await cluster.shell(command.replace(id, twin));
  const rate_limit = { limit: 6000, window_seconds: 60 };
  const want = { name: 'renamed', owner: null, scopes: ['triggers:read'], rate_limit, allowed_networks: [], metadata: { a: '1', b: '2' } };
  assert.deepEqual(await fieldsOf(cluster, id), want);
  assert.deepEqual(await fieldsOf(cluster, twin), want, command);
}

export async function walkFirstKey(browser) {
  const cluster = await startCluster(1);
  try {
    const operator = await Visitor.open(browser, cluster.link);
    await edit(cluster, operator, await create(cluster, operator));
    await operator.visit('Nodes');
    await operator.see('sluice cluster grow');
    await operator.page.close();
  } finally {
    await cluster.stop();
  }
}
