// Times the overview and the list of owners with 100,000 owners, all of whom have sent a request today.
// The argument is the time in milliseconds that each page may take.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { request } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { startCluster } from './cluster.js';
import { signInAsSupport } from './support.js';
import { Visitor, launch } from './visitor.js';

const allowed = Number(process.argv[2]);
const owners = 100_000;
/** The first owners are the busiest, and also pay with credits. So every owner that a page looks up has a quota and a balance. */
const prepaid = 2000;
const organization_id = 'org_00000000000000000000000000';
const settings = `
plans = { hobby = { limit = 600 }, studio = { limit = 600 } }
limits.policies = [
  { name = "lookups", by = ["owner"], window = "year", limit = 1000 },
  { name = "renders", by = ["owner"], algorithm = "balance", plans = ["studio"] },
]`;
const token = randomBytes(32).toString('base64');
const secret = randomBytes(16).toString('hex');
const idOf = (/** @type {number} */ i) => `cus_${String(i).padStart(6, '0')}`;
const keyOf = (/** @type {number} */ i) => `crowd-${secret}-${i}`;

const cluster = await startCluster(1, { SLUICE_ADMIN__TOKEN: token });
const browser = await launch();

/** @param {string} url @param {Record<string, string>} headers @param {object} [body] */
async function call(url, headers, body) {
  const [answer] = await once(request(url, { method: body ? 'POST' : 'GET', headers }).end(JSON.stringify(body)), 'response');
  const said = await text(answer);
  assert.equal(answer.statusCode, 200, said);
}

/** Calls `act` with the numbers below `count`, many at a time. @param {number} count @param {(i: number) => Promise<void>} act */
function forEach(count, act) {
  let next = 0;
  return Promise.all(Array.from({ length: 64 }, async () => {
    while (next < count) await act(next++);
  }));
}

async function fill() {
  writeFileSync(join(cluster.dir, 'settings.toml'), settings);
  await cluster.shell('sluice settings apply settings.toml --yes --prune');
  const step = 10_000;
  for (let first = 0; first < owners; first += step) {
    const numbers = Array.from({ length: step }, (_, i) => first + i);
    const lines = [
      ...numbers.map((i) => ({ type: 'owner', organization_id, owner: idOf(i), name: `Company ${i} Ltd`, plan: i < prepaid ? 'studio' : 'hobby' })),
      ...numbers.map((i) => ({ type: 'api_key', organization_id, owner: idOf(i), name: 'Production', key: keyOf(i), scopes: [] })),
    ];
    writeFileSync(join(cluster.dir, 'crowd.ndjson'), lines.map((line) => `${JSON.stringify(line)}\n`).join(''));
    await cluster.shell('sluice import crowd.ndjson');
  }
  const asOperator = { Authorization: `Bearer ${token}`, 'Content-Type': 'application/json' };
  const refill = { amount: 300, window: 'month' };
  await forEach(prepaid, (i) => call(`${cluster.operators[0]}/v1/balances`, asOperator, { organization_id, owner: idOf(i), policy: 'renders', refill }));
  await forEach(owners + prepaid, (i) => call(`${cluster.users[0]}/api/v1/auth/verify?anonymous=deny`, { 'X-API-Key': keyOf(i % owners) }));
  await cluster.shell('sluice backup --out crowd.backup'); // this makes the node store its counts now, and not in five minutes
}

/** Returns the milliseconds from entering a page's address until a table has rows. @param {Visitor} visitor @param {string} url @param {string} table */
async function load({ page }, url, table) {
  await page.goto('about:blank');
  await page.goto(url, { waitUntil: 'commit' });
  const shown = await page.waitForFunction((name) => document.querySelector(`table[aria-label="${name}"] tbody tr`) && performance.now(), table);
  return Math.round(await shown.jsonValue());
}

try {
  const visitor = await Visitor.open(browser, cluster.link);
  await visitor.see('No owners yet');
  await signInAsSupport(visitor, cluster);
  await visitor.page.goto('about:blank'); // the first view of the customers must be the one that is timed
  await fill();
  const times = {};
  for (const [who, [node]] of Object.entries({ support: cluster.users, operator: cluster.operators })) {
    times[`${who}: owners`] = await load(visitor, `${node}/console/#/owners`, 'Owners');
    times[`${who}: overview`] = await load(visitor, `${node}/console/`, 'Lowest on credits');
  }
  console.log('     milliseconds:', times);
  await visitor.see('These lists cover only the 2,000 busiest or most refused of');
  await visitor.inspect('crowd-overview');
  await visitor.ask(`company ${owners - 1}`);
  await visitor.see(`Company ${owners - 1} Ltd`);
  assert(Math.max(...Object.values(times)) < allowed, `a page took ${allowed} ms or more`);
  console.log(`ok   with ${owners} owners, each page loads in under ${allowed} ms`);
} finally {
  await browser.close();
  await cluster.stop();
}
