// The steps of the walk in which a seller's support and an operator look after a customer.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { get } from 'node:http';
import { join } from 'node:path';
import { until } from './cluster.js';

export const password = 'nine kites over the dunes';
const customer = 'cus_NffrFeUfNV2Hib/eu #1%'; // as long as a secret, and it needs escapes in an address
const company = '<marquee>Acme</marquee>';
const settings = `
[plans.pro]
limit = 1000

[[limits.policies]]
name = "yearly"
by = ["owner"]
window = "year"
limit = 20
plan_limits = { pro = 5000 }

[[limits.policies]]
name = "credits"
algorithm = "balance"
by = ["owner"]
plans = ["pro"]
`;

/**
 * Makes a new user an admin of the organization default, and opens the users' console.
 * @param {import('./visitor.js').Visitor} visitor
 * @param {Awaited<ReturnType<typeof import('./cluster.js').startCluster>>} cluster
 */
export async function signInAsSupport(visitor, { users: [node], shell }) {
  const body = JSON.stringify({ username: 'sam', email: 'sam@example.com', password });
  await fetch(`${node}/api/v1/auth/register`, { method: 'POST', headers: { 'Content-Type': 'application/json' }, body });
  await shell('sluice member add default sam --role admin');
  await visitor.page.goto(`${node}/console/`);
  await visitor.fill({ 'User name or e-mail': 'sam', Password: password });
  await visitor.send('Sign in');
}

/** Returns the steps. `walk` returns the cluster, the operator and the function that opens a page, as the earlier steps left them. */
export function supportSteps(walk) {
  let support, key, namesakesKey;

  async function call(method, path, credential, body) {
    const headers = { 'Content-Type': 'application/json', ...(credential && { Authorization: `Bearer ${credential}` }) };
    const answer = await fetch(`${walk().cluster.users[0]}/api/v1/${path}`, { method, headers, body: JSON.stringify(body) });
    return { ...JSON.parse((await answer.text()) || '{}'), status: answer.status };
  }
  const spend = (cost, status, { key: secret } = key) => until(`a ${status}`, async () => (await call('GET', `auth/verify?anonymous=deny&cost=${cost}`, secret)).status === status);

  return {
    async 'support finds a customer, and sees quota, usage, period and refusal'() {
      const { cluster, operator, open } = walk();
      writeFileSync(join(cluster.dir, 'plans.toml'), settings);
      await cluster.shell('sluice settings apply plans.toml --yes --prune');
      const { token } = await call('POST', 'auth/register', '', { username: 'support', email: 'support@example.com', password });
      const { id } = await call('POST', 'organizations', token, { name: 'Shop' });
      await operator.visit('Organizations');
      await operator.press('Shop');
      await operator.change('Make a seller');
      assert.match(await operator.acknowledge(), /can name any owner/);
      const keyOf = (owner) => call('POST', 'api-keys', token, { name: 'Production', organization_id: id, owner, scopes: ['events:read'], metadata: { city: `Town of ${owner}` } });
      [key, namesakesKey] = await Promise.all([customer, 'support'].map(keyOf));
      await call('PATCH', `organizations/${id}/owners/${encodeURIComponent(customer)}`, token, { name: company });
      await spend(20, 200);
      await spend(1, 429);

      support = await open(`${cluster.users[0]}/console/`);
      await support.fill({ 'User name or e-mail': 'support', Password: password });
      await support.send('Sign in');
      await support.row('Busiest keys', 'Production', key.prefix, company).waitFor();
      for (const [page, search, count] of [['Keys', 'town of CUS_', '1 key'], ['Owners', 'acm', '1 owner']]) {
        await support.visit(page);
        await support.fill({ Search: search });
        await support.press('Filter');
        await support.see(count);
      }
      await support.inspect('owners');
      await support.press(company);
      await support.row('Quotas', 'yearly', '20 of 20').waitFor();
      await support.row('Periods', 'yearly', '2020open').waitFor();
      await support.row('Refusals', key.prefix, 'yearly').waitFor();
      await support.press('Units');
      await support.page.locator('.legend', { hasText: 'Units20' }).waitFor();
      const [file] = await Promise.all([support.page.waitForEvent('download'), support.press('Export CSV')]);
      assert.match(readFileSync(await file.path(), 'utf8'), new RegExp(`^hour,owner,key,.*,units,unstated,unstated_units\\s+.*${key.id}.*,20,0,0\\s`));
    },

    async 'support overrides a limit, changes the plan, adds credits and suspends the customer'() {
      await support.change('Add override', { Limit: '100', Expires: '2099-01-05T09:00' });
      await support.row('Quotas', '20 of 100').waitFor();
      await support.change('Set plan', { Plan: 'pro' });
      assert.match(await support.acknowledge(), /these earlier overrides have ended, and will not return: yearly=100 /);
      await support.row('Quotas', '20 of 5,000').waitFor(); // the plan has outgrown the override
      await support.change('Add override', { Limit: '6000' });
      await support.row('Quotas', '20 of 6,000').waitFor();
      await until('a refusal by the balance', async () => (await call('GET', 'auth/verify?anonymous=deny', key.key)).code === 'insufficient_balance');
      await support.change('New balance', { Policy: 'credits' }, 'Create');
      await support.change('Add credits: credits', { Amount: '500', Reference: 'ticket-7' });
      await spend(30, 200);
      await support.change('Suspend');
      await spend(1, 403);
      await support.figure('Remaining', '470');
      await support.front.getByText('Entries', { exact: true }).press('Enter');
      await support.row('Entries of credits', 'ticket-7', 'granted').waitFor();
      await support.inspect('owner');
      assert.doesNotMatch(await support.front.innerText(), /Latest requests/);
      await support.page.close();
    },

    async 'the operator tells namesakes apart, finds the customer by prefix and id, and undoes that'() {
      const { cluster, operator } = walk();
      await spend(20, 200, namesakesKey);
      await spend(1, 429, namesakesKey);
      await operator.ask('support');
      await operator.see('Owner support in Shop was last refused');
      await operator.row('Other matches', 'User support').waitFor();
      await operator.inspect('why-matches');
      await operator.change('Reset: yearly');
      await spend(1, 200, namesakesKey);
      for (const text of [`${key.prefix}…`, customer]) {
        await operator.ask(text);
        await operator.see(`${company} in Shop`);
      }
      await operator.press(company);
      await operator.change('Remove: yearly');
      assert.match(await operator.acknowledge(), /The override was removed/);
      await operator.row('Quotas', '50 of 5,000').waitFor();
      await operator.begin('Add credits: credits', { Amount: '100', Reference: 'ticket 8', Expires: '2099-01-05T09:00' });
      await cluster.shell(await operator.copy('The same in a shell'));
      await operator.send('Add credits'); // the same reference counts once
      await operator.see('already added');
      await operator.press('Done');
      await operator.figure('Granted', '600');
      await operator.begin('Resume');
      await cluster.shell(await operator.copy('The same in a shell'));
      await operator.press('Cancel');
      await spend(1, 200);
    },

    async 'the operator finds the customer’s failed request in three clicks, and has it explained'() {
      const { cluster, operator } = walk();
      const path = '/api/v1/<marquee>gone</marquee>';
      const { hostname, port } = new URL(cluster.users[1]);
      // Unlike fetch, this sends the path as it is.
      const [answer] = await once(get({ hostname, port, path, headers: { 'X-API-Key': key.key }, agent: false }), 'response');
      assert.equal(answer.resume().statusCode, 404);
      for (let i = 0; i < 10; i++) await spend(1, 200);

      await operator.visit('Owners');
      await operator.press(company);
      await operator.row('Requests', '200').waitFor();
      assert.equal(await operator.row('Requests', path).count(), 0, 'later requests should have pushed it out of the list');
      await operator.press('Failed');
      await operator.row('Requests', path, '404 not_found', 'node2', key.prefix).waitFor();
      await operator.inspect('owner-requests');
      await operator.press(`GET ${path}`);
      await operator.row('Refusals', answer.headers['x-request-id']).waitFor();
      await operator.see('Sluice returned 404: not_found');
      await operator.inspect('why-failed-request');

      await operator.press('Production');
      await operator.row('Requests', '200').getByRole('link').press('Enter');
      await operator.see('Admitted, and Sluice returned 200.');
      await operator.see('1 unit of “credits”');
      await operator.inspect('why-admitted-request');

      await operator.visit('Requests');
      await operator.see('These are the latest 50. The records go back to');
      await operator.fill({ Owner: customer });
      await operator.press('Filter');
      await operator.page.getByText('These are the latest').waitFor({ state: 'detached' });
      await operator.inspect('requests');
      await operator.fill({ Status: '429' });
      await operator.press('Filter');
      await operator.row('Requests', path).waitFor({ state: 'detached' });
      await operator.row('Requests', 'by yearly').waitFor();
    },
  };
}
