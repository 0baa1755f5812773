// What the page “Why?” tells an operator and a seller's support about slots, a cut, a debt, a second route and a block.

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { until } from './cluster.js';

/** @param {string} upstream */
const settings = (upstream) => `
[[limits.policies]]
name = "parallel"
algorithm = "slots"
by = ["owner"]
routes = ["chat"]
limit = 1

[[routes]]
name = "chat"
host = "localhost"
path = "/chat"
idle_timeout = "10m"
upstream = "${upstream}"
rules = [{ methods = ["GET"] }]

[[routes]]
name = "status"
host = "localhost"
path = "/status"
upstream = "${upstream}"
rules = [{ methods = ["GET"], cost = 0 }]
`;

/**
 * @param {Awaited<ReturnType<typeof import('./cluster.js').startCluster>>} cluster
 * @param {import('./visitor.js').Visitor[]} visitors
 * @param {string} offer settings with the balance “renders”
 */
export async function walkWhy(cluster, visitors, offer) {
  const application = createServer((request, response) => {
    if (request.url === '/chat') response.setHeader('Content-Type', 'text/event-stream').write('data: 1\n\n');
    else response.end();
  });
  await once(application.listen(0, '127.0.0.1').unref(), 'listening');
  writeFileSync(join(cluster.dir, 'why.toml'), offer + settings(`http://127.0.0.1:${application.address().port}`));
  await cluster.shell('sluice settings apply why.toml --yes --prune');
  const { key } = JSON.parse(await cluster.shell('sluice key create Chat --owner cus_why --output json'));
  const balance = JSON.parse(await cluster.shell('sluice balance create default renders --owner cus_why --refill 50 --output json'));

  const gateway = cluster.users[1].replace('127.0.0.1', 'localhost'); // the users' console does not share a host with routes
  async function send(path, status, from = '192.0.2.1') {
    let response;
    await until(`a ${status} at ${path}`, async () => {
      response = await fetch(gateway + path, { headers: { 'X-API-Key': key, 'X-Forwarded-For': from } });
      return response.status === status;
    });
    return response;
  }
  async function warns(subject, text) {
    for (const visitor of visitors) {
      await visitor.ask(subject);
      await visitor.front.locator('.verdict.warn', { hasText: text }).waitFor();
    }
  }

  const stream = await send('/chat', 200);
  await send('/chat', 429);
  await send('/status', 200);
  await warns('cus_why', /^The limit “parallel” refuses requests, with 1 of 1 slot taken.*“chat”.*Its latest request .*“status”.* from 192.0.2.1\) passes now/);
  await visitors[1].inspect('why-slots');

  application.closeAllConnections();
  await assert.rejects(stream.text());
  await warns(stream.headers.get('X-Request-Id'), /^Admitted and then cut off/);

  await cluster.shell(`sluice balance grant ${balance.id} 80 --withdraw --reference chargeback`);
  await send('/chat', 402);
  await warns('cus_why', /^The balance “renders” owes 3\d credits/);

  await cluster.shell('sluice block add 203.0.113.0/24');
  const blocked = await send('/status', 403, '203.0.113.7');
  await warns(blocked.headers.get('X-Request-Id'), 'operator has blocked');
  await warns('203.0.113.7', /^An operator has blocked 203.0.113.7/);
}
