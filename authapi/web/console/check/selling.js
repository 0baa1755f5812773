// The steps of docs/sell/tutorial.md in the console, and support's commonest tasks in at most three clicks from the overview.

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { startCluster, until } from './cluster.js';
import { signInAsSupport } from './support.js';
import { Visitor, launch, narrow, wide } from './visitor.js';
import { walkWhy } from './why.js';

const settings = `
plans = { hobby = { limit = 6000 }, studio = { limit = 6000 }, business = { limit = 60000 } }

[[limits.policies]]
name = "lookups"
by = ["owner"]
window = "year" # so that a run seldom sees its end
limit = 1000
plan_limits = { studio = 5000, business = 100000 }

[[limits.policies]]
name = "renders"
algorithm = "balance"
by = ["owner"]
low_at = 250
`;
/** Each of these has used up the plan hobby. There is one for each visitor and width. */
const refused = ['Umbrella Corp', 'Vandelay Industries', 'Soylent', 'Globex'];

const browser = await launch();
const cluster = await startCluster(3, { SLUICE_CONSOLE__HOST: '127.0.0.1' });
/** @type {Visitor[]} */
const visitors = [];
/** The id and key of each customer, by name. @type {Map<string, {id: string, key: string}>} */
const customers = new Map();

/** @param {string} command */
const sluice = async (command) => JSON.parse(await cluster.shell(`sluice ${command} --output json`));

/** @param {string} owner */
const balanceOf = (owner) => sluice(`balance list default --owner ${owner}`);

/** Sends requests until one gets the status. @param {string} key @param {number} cost @param {number} status */
const spend = (key, cost, status) => until(`a ${status}`, async () => {
  const answer = await fetch(`${cluster.users[1]}/api/v1/auth/verify?anonymous=deny&cost=${cost}`, { headers: { 'X-API-Key': key } });
  await answer.arrayBuffer();
  return answer.status === status;
});

/** @param {string} name @param {string} plan @param {number} refill @param {number} spent */
async function subscribe(name, plan, refill, spent) {
  const id = `cus_${101 + customers.size}`;
  await sluice(`owner set ${id} --name '${name}' --plan ${plan}`);
  await sluice(`balance create default renders --owner ${id} --refill ${refill}`);
  const { key } = await sluice(`key create Production --owner ${id}`);
  customers.set(name, { id, key });
  await spend(key, spent, 200);
  return key;
}

async function openShop() {
  writeFileSync(join(cluster.dir, 'settings.toml'), settings);
  await cluster.shell('sluice settings apply settings.toml --yes --prune');
  for (const [i, name] of refused.entries()) {
    const key = await subscribe(name, 'hobby', 1200 + 400 * i, 1000);
    for (let n = 0; n < 23 - 7 * i; n++) await spend(key, 1, 429);
  }
  await subscribe('Initech', 'studio', 3800, 3800);

  visitors.push(await Visitor.open(browser, cluster.link), await Visitor.open(browser, 'about:blank'));
  await signInAsSupport(visitors[1], cluster);
}

/** @param {Visitor} visitor @param {string} who */
async function seeCustomers(visitor, who) {
  await visitor.row('Nearest to a quota', 'Initech', '3,800 of 5,000').waitFor();
  await visitor.row('Lowest on credits').filter({ hasText: /Initech.*empty 0/ }).waitFor();
  await visitor.row('Refused most').filter({ hasText: /Umbrella Corp.*23/ }).waitFor();
  await visitor.see('These lists cover the 5 owners with requests in the last 24 hours');
  assert.doesNotMatch(await visitor.front.innerText(), /\bterm\b|voter|beyond limits/);
  await visitor.inspect(`selling-${who}-overview`);
  await visitor.visit('Owners');
  await visitor.row('Owners', 'Umbrella Corp', 'hobby', '1,000 of 1,000', 'and 23 refused', 'low 200').waitFor();
  await visitor.press('Credits');
  await visitor.row('Owners').filter({ hasText: 'Initech' }).waitFor();
  await visitor.inspect(`selling-${who}-owners`);
  await visitor.press('Umbrella Corp');
  await visitor.control('End refill: renders').waitFor();
  await visitor.inspect(`selling-${who}-owner`);
  await visitor.ask('umbr');
  await visitor.front.locator('.verdict', { hasText: 'Umbrella Corp' }).waitFor();
  await visitor.inspect(`selling-${who}-why`);
}

/** Does a task from the overview. The page counts the clicks. @param {Visitor} visitor @param {() => Promise<void>} task */
async function inThreeClicks(visitor, task) {
  await visitor.visit('Overview');
  const clicks = await visitor.page.evaluateHandle(() => {
    const seen = [];
    document.addEventListener('pointerdown', (event) => seen.push(event.target.textContent));
    return seen;
  });
  await task();
  const seen = await clicks.jsonValue();
  assert(seen.length >= 1 && seen.length <= 3, `clicked on ${seen.join(', ')}`);
}

/** @param {Visitor} visitor @param {string} name of a refused customer */
async function helpCustomer(visitor, name) {
  const { id, key } = customers.get(name);
  const { keyboard } = visitor.page;
  const click = (/** @type {string} */ text) => visitor.control(text).click();
  const dialog = visitor.page.getByRole('figure', { name: 'The same in a shell' });
  await inThreeClicks(visitor, async () => {
    await visitor.row('Refused most', name).getByRole('link', { name: 'Why?' }).click();
    await visitor.front.locator('.verdict', { hasText: name }).filter({ hasText: 'lookups' }).waitFor();
  });
  await inThreeClicks(visitor, async () => {
    await click(name);
    await click('business');
    await visitor.see('A refill does not follow the plan');
    await click('Set plan');
    const outcome = await visitor.acknowledge();
    if (visitor === visitors[0]) assert.match(outcome, /Warning: .*does not follow the plan/);
    await visitor.see('business (current)');
  });
  await spend(key, 1, 200);

  const { granted } = await balanceOf(id);
  await inThreeClicks(visitor, async () => {
    await click(name);
    await click('Add credits: renders');
    await dialog.waitFor();
    await keyboard.type('1000');
    await keyboard.press('Tab');
    await keyboard.type('pay_1042');
    await click('Add credits');
    await visitor.see('added 1,000 credits');
  });
  // The search takes the place of the first click, for a customer who is in no ranking.
  await inThreeClicks(visitor, async () => {
    await visitor.front.getByLabel('Find a customer').click();
    await keyboard.type(`${name.slice(0, 4)}\n`);
    await click('End refill: renders');
    await click('End refill');
    await visitor.control('Add refill: renders').waitFor();
  });
  await until('the credits and the end of the refill', async () => {
    const now = await balanceOf(id);
    return now.granted === granted + 1000 && now.refill === null;
  });
}

/**
 * Takes the tutorial's steps for a new customer.
 * @param {Visitor} visitor @param {string} id
 * @param {(button: string, values: Record<string, string>, action?: string) => Promise<void>} take carries a dialog out
 */
async function tutorial(visitor, id, take) {
  await visitor.visit('Owners');
  await take('New owner', { Id: id, Name: `Acme ${id}`, Plan: 'studio', 'Billing day': '9' }, 'Create');
  await visitor.visit('Owners');
  await visitor.begin('New owner', { Id: id, Name: 'A namesake' });
  await visitor.press('Create');
  await visitor.see('exists already');
  await visitor.inspect('selling-new-owner');
  await visitor.press('Cancel');
  await visitor.press(`Acme ${id}`);
  await visitor.figure('Plan', 'studio');
  await visitor.figure('Billing day', '9');
  await take('Set billing day', { 'Billing day': '15' });
  await visitor.figure('Billing day', '15');
  await take('New balance', { Refill: '300' }, 'Create');
  await visitor.figure('Remaining', '300');
  await take('Add credits: renders', { Amount: '1000', Reference: 'pay_1042' });
  await visitor.figure('Remaining', '1,300');
  await take('Change refill: renders', { Refill: '2000' });
  await visitor.figure('Remaining', '3,000');
  await take('Withdraw credits: renders', { Amount: '100', Reference: 'refund_81' });
  await visitor.figure('Remaining', '2,900');
  await take('End refill: renders', {});
  await visitor.control('Add refill: renders').waitFor();
  await visitor.figure('Remaining', '2,900');

  await sluice(`balance create default renders --owner ${id} --refill 5 --window week --anchor-day 3 --time-zone Asia/Tokyo`);
  await visitor.page.reload();
  await take('Change refill: renders', { Refill: '7' });
  assert.deepEqual((await balanceOf(id)).refill, { amount: 7, window: 'week', anchor_day: 3, time_zone: 'Asia/Tokyo' });

  await take('Change refill: renders', { Per: 'year' });
  await visitor.see('To begin it now, end the refill and add it again');
}

/**
 * Refunds a payment that expires and is partly spent. The credits of another payment must stay.
 * @param {Visitor} visitor @param {string} id
 */
async function refund(visitor, id) {
  await sluice(`owner set ${id} --name 'Refunded ${id}' --plan studio`);
  const balance = (await sluice(`balance create default renders --owner ${id}`)).id;
  await sluice(`balance grant ${balance} 1000 --reference pay_1`);
  await sluice(`balance grant ${balance} 600 --reference pay_2 --expires 30d`);
  await spend((await sluice(`key create Production --owner ${id}`)).key, 40, 200);
  await visitor.visit('Owners');
  await visitor.press(`Refunded ${id}`);
  await visitor.change('Refund: pay_2', { 'Only a part': '100', Reference: 'refund_1' });
  await visitor.see('It took 100 from “pay_2”');
  await visitor.change('Refund: pay_2', {});
  await visitor.figure('Remaining', '960');
  assert.deepEqual((await balanceOf(id)).grants.map((/** @type {Schemas['Grant']} */ g) => g.reference), ['pay_1']);
  await visitor.inspect('selling-refund');
}

try {
  await openShop();
  const [operator, support] = visitors;
  await operator.health('Healthy');
  await seeCustomers(operator, 'operator');
  await support.press('Count the keys');
  await support.figure('Keys', '5');
  await seeCustomers(support, 'support');
  console.log('ok   the overview ranks the customers, and the list shows their plans, usage and credits');
  for (const visitor of visitors) {
    for (const size of [narrow, wide]) {
      await visitor.page.setViewportSize(size);
      await helpCustomer(visitor, refused.pop());
    }
  }
  console.log('ok   operators and support explain a refusal, raise a plan, add credits and cancel, each in three clicks');
  await tutorial(support, 'cus_1', async (...step) => {
    await support.change(...step);
    await support.acknowledge();
  });
  await tutorial(operator, 'cus_2', async (button, values) => {
    await operator.begin(button, values);
    await cluster.shell(await operator.copy('The same in a shell'));
    await operator.page.reload();
  });
  console.log('ok   each step of the tutorial works by its button, and by the command that its dialog shows');
  await refund(operator, 'cus_3');
  await refund(support, 'cus_4');
  console.log('ok   a refund undoes one payment');
  await walkWhy(cluster, visitors, settings);
  assert.deepEqual(visitors.flatMap((visitor) => visitor.faults), []);
  console.log('ok   “Why?” names taken slots at another route, a cut, a debt and a block');
} catch (error) {
  process.exitCode = 1;
  console.error('FAIL', error);
  for (const { page, faults } of visitors) console.error(`\n--- ${page.url()}\n${await page.locator('body').innerText()}`, faults);
} finally {
  await browser.close();
  await cluster.stop();
}
