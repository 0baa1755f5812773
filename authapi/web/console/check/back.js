// "Back" restores a page from the browser's memory, as it was when the visitor left it.

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { startCluster, until } from './cluster.js';
import { Visitor, launch } from './visitor.js';

const browser = await launch({ ignoreDefaultArgs: ['--disable-back-forward-cache'] });
const token = randomBytes(32).toString('base64');
const cluster = await startCluster(1, { SLUICE_ADMIN__TOKEN: token });

/**
 * Leaves the page, calls `meanwhile`, and goes back. It returns what is then visible, and whether the browser has restored the page.
 * Playwright loses track of a restored page, so this speaks the browser's protocol.
 * @param {Visitor} visitor @param {() => Promise<unknown>} meanwhile @param {RegExp} awaited
 */
async function leaveAndReturn({ page }, meanwhile, awaited) {
  const protocol = await page.context().newCDPSession(page);
  const evaluate = async (/** @type {string} */ expression) => (await protocol.send('Runtime.evaluate', { expression })).result.value;
  await evaluate("addEventListener('pageshow', () => (sessionStorage.restored = getComputedStyle(document.body).visibility))");
  await page.goto(`${cluster.users[0].replace('127.0.0.1', 'localhost')}/.well-known/jwks.json`);
  await meanwhile();
  await evaluate('history.back()');
  const text = await until(String(awaited), async () => {
    const shown = await evaluate("document.body.innerText + [...document.querySelectorAll('textarea')].filter((e) => e.checkVisibility({ visibilityProperty: true })).map((e) => e.value)");
    return awaited.test(shown) && shown;
  });
  assert.equal(await evaluate('sessionStorage.restored'), 'hidden', 'the browser must restore the page, and show nothing before the check');
  return text;
}

/** Signs out in another tab. @param {Visitor} visitor @param {string} url @param {boolean} tells whether the other tabs hear of it */
async function signOutElsewhere(visitor, url, tells = false) {
  const tab = await visitor.page.context().newPage();
  if (!tells) await tab.addInitScript(() => (BroadcastChannel.prototype.postMessage = () => {})); // or the browser would drop the page that it keeps
  await tab.goto(url);
  await tab.getByRole('button', { name: 'Sign out' }).click();
  await tab.getByRole('heading', { name: 'Sign in' }).waitFor();
  await tab.close();
}

/** Opens the operator's page of settings, in which a draft is typed. */
async function openDraft() {
  const operator = await Visitor.open(browser, `${cluster.operators[0]}/console/`);
  await operator.fill({ 'Operator’s token': token });
  await operator.send('Sign in');
  await operator.visit('Settings');
  await operator.page.locator('textarea').fill('# my draft');
  return operator;
}

async function openAccount() {
  const user = await Visitor.open(browser, `${cluster.users[0]}/console/`);
  await user.fill({ 'User name or e-mail': ada.username, Password: ada.password });
  await user.send('Sign in');
  await user.visit('Account');
  await user.see(ada.email);
  return user;
}

const ada = { username: 'ada', email: 'ada@example.com', password: 'five gulls on the pier' };

try {
  await fetch(`${cluster.users[0]}/api/v1/auth/register`, { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify(ada) });
  for (const [open, secret] of /** @type {const} */ ([[openDraft, /my draft/], [openAccount, /ada@example.com/]])) {
    await leaveAndReturn(await open(), async () => {}, secret);
    const visitor = await open();
    const url = visitor.page.url();
    assert.doesNotMatch(await leaveAndReturn(visitor, () => signOutElsewhere(visitor, url), /Sign in/), secret);
    console.log(`ok   "Back" shows ${secret} only while the session lasts`);
    const idle = await open();
    await signOutElsewhere(idle, url, true);
    await idle.page.getByRole('heading', { name: 'Sign in' }).waitFor();
    console.log(`ok   a sign-out takes ${secret} out of another tab`);
  }
} catch (error) {
  process.exitCode = 1;
  console.error('FAIL', error);
} finally {
  await browser.close();
  await cluster.stop();
}
