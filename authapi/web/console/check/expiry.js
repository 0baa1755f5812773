// What a person sees when a link, an invitation, a session or a period has ended. The program in $SLUICE must have a clock that is
// ahead by the duration in the file $TEST_CLOCK. TestConsole_Expiry_Long builds one.

import assert from 'node:assert/strict';
import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { startCluster, until } from './cluster.js';
import { startInbox } from './mail.js';
import { Visitor, launch } from './visitor.js';

const password = 'five gulls on the pier';
const browser = await launch();
const inbox = await startInbox();
const cluster = await startCluster(1, inbox.variables);
const url = `${cluster.users[0]}/console/`;
const [vera, ivo] = [await Visitor.open(browser, url), await Visitor.open(browser, url)];
const operator = await Visitor.open(browser, cluster.link);
let hoursAhead = 0;

/** Lets time pass on the node. @param {number} hours */
async function pass(hours) {
  hoursAhead += hours;
  writeFileSync(`${process.env.TEST_CLOCK}.new`, `${hoursAhead}h`);
  renameSync(`${process.env.TEST_CLOCK}.new`, process.env.TEST_CLOCK);
  await until('the node to serve at its new time', async () => {
    const response = await fetch(`${cluster.users[0]}/api/v1/auth/verify?anonymous=deny`);
    await response.arrayBuffer();
    return response.status === 401 && Number(response.headers.get('X-RateLimit-Reset')) * 1000 > Date.now() + hoursAhead * 3600e3;
  });
}

/** Loads a link afresh, as a click in a mail does. @param {Visitor} user @param {string} link */
async function click(user, link) {
  await user.page.goto('about:blank');
  await user.page.goto(link);
}

/** @param {Visitor} user @param {string} email */
async function signUp(user, email) {
  await user.press('Create an account');
  await user.fill({ 'E-mail': email, Password: password });
  await user.send('Sign up');
  await user.see('To use your account, open the link');
  return inbox.next(email);
}

/** @param {Visitor} user @param {string} link @param {string} result */
async function confirm(user, link, result) {
  await click(user, link);
  await user.send('Confirm the address');
  await user.see(result);
}

const steps = {
  async 'a new period brings its refill'() {
    writeFileSync(join(cluster.dir, 'settings.toml'), 'routes = []\nlimits.policies = [{ name = "renders", by = ["owner"], algorithm = "balance" }]');
    await cluster.shell('sluice settings apply settings.toml --yes --prune');
    const { key } = JSON.parse(await cluster.shell('sluice key create Production --organization default --owner cus_1 --output json'));
    await pass(25 - new Date().getUTCHours()); // so that the next hours lie in one day
    await cluster.shell('sluice balance create default renders --owner cus_1 --refill 50 --window day');
    const spent = await fetch(`${cluster.users[0]}/api/v1/auth/verify?anonymous=deny&cost=20`, { headers: { 'X-API-Key': key } });
    assert.equal(spent.status, 200, await spent.text());
    const look = async () => {
      await click(operator, /http\S+#link=\S+/.exec(await cluster.shell('sluice console'))[0]);
      await operator.control('Sign out').waitFor();
      await operator.page.goto(new URL('#/owners/cus_1?org=org_00000000000000000000000000', operator.page.url()).href);
    };
    await look();
    await operator.figure('Remaining', '30');
    await pass(24);
    await look();
    await operator.figure('Remaining', '50');
    await operator.figure('Expired', '30');
  },

  async 'an operator’s session ends'() {
    await pass(24);
    await operator.page.reload();
    await operator.control('Sign in').waitFor();
    assert.doesNotMatch(await operator.page.locator('body').innerText(), /cus_1/);
  },

  async 'an old link verifies no address'() {
    const link = await signUp(vera, 'vera@example.com');
    await pass(4 * 24);
    await confirm(vera, link, 'This link has changed nothing');
    await vera.send('Send a new link');
    await confirm(vera, await inbox.next('vera@example.com'), 'vera@example.com is your verified address');
  },

  async 'an old link sets no password'() {
    const phone = await Visitor.open(browser, url);
    await phone.press('Forgot your password?');
    await phone.fill({ 'User name or e-mail': 'vera@example.com' });
    await phone.send('Send a link');
    const link = await inbox.next('vera@example.com');
    await pass(25);
    await click(phone, link);
    await phone.fill({ 'User name or e-mail': 'vera@example.com', 'New password': 'eight owls on a wire' });
    await phone.send('Set the password');
    await phone.see('This link has changed nothing');
    await phone.control('Ask for a new link').waitFor();
  },

  async 'an old invitation cannot be accepted'() {
    await confirm(ivo, await signUp(ivo, 'ivo@example.com'), 'ivo@example.com is your verified address');
    await click(vera, url);
    await vera.visit('Organizations');
    await vera.change('New organization', { Name: 'Team' }, 'Create');
    await vera.press('Team');
    await vera.change('Add member', { 'User name or e-mail': 'ivo@example.com' }, 'Add');
    const link = await inbox.next('ivo@example.com');
    await click(ivo, link);
    await ivo.figure('From', 'vera@example.com');
    await pass(8 * 24);
    await click(ivo, link);
    await ivo.see('No invitation is open');
  },

  async 'a user’s session ends'() {
    await vera.visit('Account');
    await vera.see('vera@example.com');
    await pass(31 * 24);
    await vera.page.getByRole('navigation').getByRole('link', { name: 'Organizations' }).press('Enter');
    await vera.control('Sign in').waitFor();
    assert.doesNotMatch(await vera.page.locator('body').innerText(), /Team/);
  },
};

try {
  for (const [name, step] of Object.entries(steps)) {
    await step();
    console.log(`ok   ${name}`);
  }
  assert.deepEqual([...operator.faults, ...vera.faults, ...ivo.faults], []);
} catch (error) {
  process.exitCode = 1;
  console.error('FAIL', error);
  for (const { page, faults } of [operator, vera, ivo]) console.error(`\n--- ${page.url()}\n${await page.locator('body').innerText()}`, faults);
} finally {
  await browser.close();
  await cluster.stop();
}
