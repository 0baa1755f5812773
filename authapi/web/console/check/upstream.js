// The overview while the application behind the gateway fails.

import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { until } from './cluster.js';

/**
 * Ends with the settings of the nodes' files.
 * @param {Awaited<ReturnType<typeof import('./cluster.js').startCluster>>} cluster
 * @param {import('./visitor.js').Visitor} operator
 */
export async function walkFailingUpstream(cluster, operator) {
  const application = createServer((request) => request.socket.destroy());
  await once(application.listen(0, '127.0.0.1').unref(), 'listening');
  const upstream = `http://127.0.0.1:${application.address().port}`;
  writeFileSync(join(cluster.dir, 'shop.toml'), `
    routes = [{ name = "shop", path = "/shop", upstream = "${upstream}", rules = [{ methods = ["GET"], anonymous = true }] }]
    limits.policies = [{ name = "closed", by = ["address"], routes = ["shop"], limit = 9, window = "1h" }]`);
  await cluster.shell('sluice settings apply shop.toml --yes --prune');
  const seen = { 429: 0, 502: 0 };
  await until('failures and refusals', async () => {
    const answer = await fetch(`${cluster.users[1]}/shop`);
    await answer.arrayBuffer();
    seen[answer.status]++;
    return seen[502] >= 5 && seen[429] >= 7;
  });

  await operator.visit('Overview');
  await operator.health('Degraded');
  await operator.see(`The upstream ${upstream} (route shop) keeps failing on node2`);
  for (const range of ['Day', '10 min']) {
    await operator.press(range);
    await operator.page.locator('[aria-current]', { hasText: range }).waitFor();
    await operator.page.locator(`.legend [title=closed] b:text-is("${seen[429]}")`).waitFor();
  }
  await operator.inspect('overview-failing-upstream');
  await cluster.shell('sluice settings rollback 0 --yes');
  await operator.health('Healthy');

  await operator.visit('Audit');
  await operator.row('Events', 'policy.applied', 'node: node1').waitFor();
}
